import { assertEquals } from "../../../storage/util/testing/assert.ts";
import type { PutRequest } from "../../messages/coordinator_protocol.ts";
import { chooseCreator, isCutOff, PlainWrite } from "./plain_write.ts";
import { operationStage, ringOf } from "../testing/operation_stage.ts";

const IDS = Array.from({ length: 6 }, (_, index) => `0${index}`.repeat(16));

/** The inputs for the choice of a creator. By default, this node is a fallback, and the second owner is down. */
interface Case {
  readonly self?: string;
  readonly fallbacks?: readonly string[];
  readonly tried?: readonly string[];
  readonly heard?: readonly string[];
  readonly lost?: readonly string[];
  readonly forwarded?: boolean;
  readonly asFallback?: boolean;
}

function next(
  {
    self = IDS[5]!,
    fallbacks = IDS.slice(4),
    tried = [],
    heard = [],
    lost = [],
    forwarded = false,
    asFallback = false,
  }: Case,
) {
  const { peers, messenger } = operationStage(self, ringOf(IDS.slice(0, 2), fallbacks));
  peers.onLiveness(IDS[1]!, "down");
  for (const node of lost) peers.detectLoss(node, -Infinity);
  const request = { key: Uint8Array.of(1) as Uint8Array, forwarded, asFallback } as PutRequest;
  const write = new PlainWrite(messenger, request, { kind: "sloppy", needed: 1 }, 1);
  return chooseCreator(Object.assign(write, { tried, heard }));
}

Deno.test("choosing a write's creator: a node that does not own the key is chosen only after every healthy owner has been tried", () => {
  assertEquals(next({}), IDS[0]);
  assertEquals(next({ tried: [IDS[0]!] }), IDS[4]);
  assertEquals(next({ tried: [IDS[0]!], fallbacks: [] }), IDS[1]);
  assertEquals(next({ forwarded: true }), undefined);
  assertEquals(next({ forwarded: true, asFallback: true }), IDS[5]);
});

Deno.test("choosing a write's creator: a node that owns the key chooses itself, and no node is tried twice", () => {
  assertEquals(next({ self: IDS[1]! }), IDS[1]);
  assertEquals(next({ self: IDS[1]!, tried: [IDS[1]!] }), IDS[0]);
  const fallback = { forwarded: true, asFallback: true };
  assertEquals(next({ ...fallback, tried: [IDS[5]!] }), undefined);
  assertEquals(next({ ...fallback, fallbacks: [] }), undefined, "this node is not a fallback of the key");
});

Deno.test("choosing a write's creator: a node that has just answered the write's read comes first", () => {
  assertEquals(next({ heard: [IDS[5]!, IDS[1]!] }), IDS[1], "although it is believed to be down");
  assertEquals(next({ heard: [IDS[5]!] }), IDS[5], "no owner has answered");
  assertEquals(next({ heard: [IDS[5]!, IDS[1]!], tried: [IDS[1]!] }), IDS[0]);
});

Deno.test("choosing a write's creator: no lease is spent on a silent node while a fallback answers", () => {
  assertEquals(next({ heard: [IDS[5]!, IDS[1]!], tried: [IDS[1]!], lost: [IDS[0]!] }), IDS[5]);
  assertEquals(next({ tried: [IDS[0]!], lost: [IDS[4]!] }), IDS[5]);
});

Deno.test("a node that reaches only its own machine is cut off, unless two owners run there", () => {
  for (const [hosts, copies] of [["abcaaa", 1], ["aacaaa", 2]] as const) {
    const ring = ringOf(IDS.slice(0, 3), IDS.slice(3));
    const members = ring.members.map((member, at) => ({ ...member, address: `${hosts[at]}:1` }));
    const { peers, messenger } = operationStage(IDS[0]!, { ...ring, members });
    for (const node of IDS.filter((_, at) => hosts[at] !== "a")) {
      peers.onLiveness(node, "down");
      peers.detectLoss(node, -Infinity);
    }
    const request = { key: Uint8Array.of(1) as Uint8Array } as PutRequest;
    const write = new PlainWrite(messenger, request, { kind: "sloppy", needed: 2 }, 2);
    assertEquals([messenger.countReachableCopies(), isCutOff(write)], [copies, copies < 2]);
  }
});
