/**
 * Defines the tests that every storage engine must pass. Each engine has a file of its own, so that `deno test
 * --parallel` runs them side by side.
 */

import { CONTRACT } from "../../storage/testing/contract.ts";
import { FAULTS } from "../../storage/testing/faults.ts";
import type { EngineSubject } from "../../storage/testing/subject.ts";
import { onRealDisk, simulatedWorld } from "../../storage/testing/worlds.ts";

/** Define the tests of an engine on simulated disks. */
export function testOnSimulatedDisks(subject: EngineSubject): void {
  for (const [name, check] of Object.entries(CONTRACT)) {
    Deno.test(`the engine ${subject.name} does what all engines must do: ${name}`, () =>
      check(subject, simulatedWorld));
  }
  for (const [name, check] of Object.entries(FAULTS)) {
    Deno.test(`the engine ${subject.name} survives faults: ${name}`, () => check(subject, simulatedWorld));
  }
}

/** Define all tests of an engine. */
export function testEngine(subject: EngineSubject): void {
  testOnSimulatedDisks(subject);
  for (const [name, check] of Object.entries(CONTRACT)) {
    Deno.test(`the engine ${subject.name} does what all engines must do on the real disk: ${name}`, () =>
      onRealDisk((newWorld) => check(subject, newWorld)));
  }
}
