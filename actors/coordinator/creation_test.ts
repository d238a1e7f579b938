import { assertEquals } from "../../storage/util/testing/assert.ts";
import { type NewWrite, nextCoordinator } from "./creation.ts";

const IDS = Array.from({ length: 6 }, (_, index) => `0${index}`.repeat(16));

/** The facts behind the choice of a coordinator. By default, this node is a stand-in, and the second owner is down. */
interface Case {
  readonly self?: string;
  readonly standIns?: readonly string[];
  readonly tried?: readonly string[];
  readonly heard?: readonly string[];
  readonly forwarded?: boolean;
  readonly asStandIn?: boolean;
}

function next(
  { self = IDS[5]!, standIns = IDS.slice(4), tried = [], heard = [], forwarded = false, asStandIn = false }:
    Case,
) {
  const isDown = (id: string) => id === IDS[1];
  const latencies = { fastest: ([first]: readonly string[]) => first };
  const peers = { self, isDown, latencies, now: () => 0 };
  const preferenceList = { replicas: IDS.slice(0, 2), others: [], standIns };
  const request = { forwarded, asStandIn, value: null };
  const write = { peers, preferenceList, request, tried, heard, requestOptions: { needed: 1, sloppy: true } };
  return nextCoordinator(write as unknown as NewWrite);
}

Deno.test("choosing a write's coordinator: a node that does not own the key is chosen only after every healthy owner has been tried", () => {
  assertEquals(next({}), IDS[0]);
  assertEquals(next({ tried: [IDS[0]!] }), IDS[4]);
  assertEquals(next({ tried: [IDS[0]!], standIns: [] }), IDS[1]);
  assertEquals(next({ forwarded: true }), undefined);
  assertEquals(next({ forwarded: true, asStandIn: true }), IDS[5]);
});

Deno.test("choosing a write's coordinator: a node that owns the key chooses itself, and no node is tried twice", () => {
  assertEquals(next({ self: IDS[1]! }), IDS[1]);
  assertEquals(next({ self: IDS[1]!, tried: [IDS[1]!] }), IDS[0]);
  const standIn = { forwarded: true, asStandIn: true };
  assertEquals(next({ ...standIn, tried: [IDS[5]!] }), undefined);
  assertEquals(next({ ...standIn, standIns: [] }), undefined, "this node is not a stand-in of the key");
});

Deno.test("choosing a write's coordinator: a node that has just answered the write's read comes first", () => {
  assertEquals(next({ heard: [IDS[5]!, IDS[1]!] }), IDS[1], "although it is believed to be down");
  assertEquals(next({ heard: [IDS[5]!] }), IDS[5], "no owner has answered");
  assertEquals(next({ heard: [IDS[5]!, IDS[1]!], tried: [IDS[1]!] }), IDS[0]);
});
