import { assert, assertEquals, assertThrows } from "../util/testing/assert.ts";
import { type Change, EngineError } from "./engine.ts";
import { sizeOfChanges, WriteThrottle } from "./throttle.ts";

const changeOf = (sizeBytes: number, key = 0): Change => ({
  partition: 0,
  key: Uint8Array.of(key),
  record: new Uint8Array(sizeBytes),
});

/** A throttle that has seen many writes of `loadBytes`. */
function afterLoad(loadBytes: number) {
  const state = { now: 0, pressure: 0, roomBytes: Infinity };
  const load = changeOf(loadBytes);
  const throttle = new WriteThrottle(
    { now: () => state.now },
    {
      recentBytes: 50 * sizeOfChanges([load]),
      pressure: () => state.pressure,
      roomBytes: () => state.roomBytes,
    },
  );
  for (let n = 0; n < 1_000; n++) throttle.admit([load]);
  /** Repeats a write until it passes, and returns its whole wait; Infinity if it is refused for a minute. */
  const waitMs = (change: Change, everyMs = 50) => {
    state.now += 10_000;
    for (const beganAt = state.now; state.now < beganAt + 60_000; state.now += everyMs) {
      try {
        throttle.admit([change]);
        return state.now - beganAt;
      } catch (error) {
        assertEquals((error as EngineError).code, "overloaded");
      }
    }
    return Infinity;
  };
  return { state, throttle, load, waitMs };
}

Deno.test("throttle: the wait of a load grows with the pressure up to 1.75 s, whatever the size of its values", () => {
  for (const sizeBytes of [0, 100, 3_900, 5_000, 1_000_000]) {
    const { state, load, waitMs } = afterLoad(sizeBytes);
    const waitsMs = [0, 0.48, 0.5, 0.8, 1, 100].map((pressure) => {
      state.pressure = pressure;
      return waitMs(load);
    });
    assertEquals(waitsMs, [0, 0, 150, 750, 1_750, 1_750]);
  }
});

Deno.test("throttle: smaller writes wait less until they are the load, and larger ones wait no longer", () => {
  const { state, waitMs } = afterLoad(10_000);
  state.pressure = 1;
  assertEquals([100, 5_000].map((sizeBytes) => waitMs(changeOf(sizeBytes))), [0, 950]);
  assertEquals(waitMs(changeOf(100_000)), 1_750);
  assertEquals(waitMs({ ...changeOf(10_000), isThrottleExempt: true }), 0);
  state.pressure = 0.5;
  for (let n = 0; n < 10_000; n++) waitMs(changeOf(100));
  assertEquals(waitMs(changeOf(100)), 150);
});

Deno.test("throttle: a ticket serves only its own key, and lapses after 1.5 s", () => {
  const { state, throttle, load, waitMs } = afterLoad(1_000);
  state.pressure = 1;
  assertEquals([waitMs(load, 1_501), waitMs(load, 1_500)], [Infinity, 3_000]);
  assertThrows(() => throttle.admit([load]), EngineError);
  state.now += 1_000;
  assertThrows(() => throttle.admit([load]), EngineError);
  state.now += 1_000;
  assertThrows(() => throttle.admit([changeOf(1_000, 1)]), EngineError);
  throttle.admit([load]);
});

Deno.test("throttle: a ticket admits one write, so the next write of the same key waits again", () => {
  for (const pressure of [0.5, 0.8, 1]) {
    for (const pauseMs of [0, 50, 1_000]) {
      const { state, throttle, load, waitMs } = afterLoad(1_000);
      state.pressure = pressure;
      assert(waitMs(load) > 0);
      state.now += pauseMs;
      assertThrows(() => throttle.admit([load]), EngineError);
    }
  }
});

Deno.test("throttle: an urgent write waits only at the hard limit", () => {
  const { state, load, waitMs } = afterLoad(1_000);
  const urgent = { ...load, isUrgent: true };
  for (const pressure of [0.5, 1, 100]) {
    state.pressure = pressure;
    assertEquals(waitMs(urgent), 0);
  }
  state.roomBytes = 0;
  assertEquals(waitMs(urgent), Infinity);
});

Deno.test("throttle: at the hard limit, light writes pass, but never use up the room", () => {
  for (const isThrottleExempt of [false, true]) {
    const { state, throttle, load, waitMs } = afterLoad(10_000);
    const { recentBytes } = throttle.backlog;
    state.roomBytes = recentBytes;
    assertEquals(waitMs(load), Infinity);
    const light = { ...changeOf(100), isThrottleExempt };
    while (state.roomBytes > 0 && waitMs(light) === 0) state.roomBytes -= sizeOfChanges([light]);
    assert(state.roomBytes > 0 && state.roomBytes < recentBytes / 2, `${state.roomBytes}`);
  }
});

Deno.test("throttle: at the hard limit, urgent writes go before fresh ones, and leave room for light ones", () => {
  for (const sizeBytes of [1_000, 10_000, 1_000_000]) {
    const { state, throttle, load, waitMs } = afterLoad(sizeBytes);
    const { recentBytes } = throttle.backlog;
    state.roomBytes = recentBytes;
    assertEquals(waitMs(load), Infinity);
    const urgent = { ...load, isUrgent: true };
    while (state.roomBytes > 0 && waitMs(urgent) === 0) state.roomBytes -= sizeOfChanges([urgent]);
    const leftShare = state.roomBytes / recentBytes;
    assert(leftShare > 0.45 && leftShare < 0.55, `${leftShare}`);
    assertEquals(waitMs(changeOf(sizeBytes / 4)), 0);
  }
});

Deno.test("throttle: it is active for 5 s after a refusal", () => {
  const { state, throttle, load, waitMs } = afterLoad(1_000);
  state.pressure = 0.48;
  assertEquals([waitMs(load), throttle.isActive], [0, false]);
  state.pressure = 0.5;
  assertThrows(() => throttle.admit([load]), EngineError);
  state.now += 4_999;
  assert(throttle.isActive);
  state.now++;
  assert(!throttle.isActive);
});
