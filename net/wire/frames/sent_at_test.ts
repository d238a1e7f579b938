import * as fc from "fast-check";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import { DiallingEnd, fromWire, ListeningEnd } from "./sent_at.ts";

Deno.test("a node estimates a request's send time to within 203 ms, whatever the offset of the client's clock", async () => {
  const clock = fc.double({ min: 0, max: 2 ** 33, noNaN: true });
  const delay = fc.integer({ min: 0, max: 100 });
  const delays = fc.array(delay, { minLength: 1, maxLength: 20 });
  await fc.assert(
    fc.property(
      clock,
      clock,
      delays,
      fc.integer({ min: 0, max: 10 ** 6 }),
      (here, there, answers, waited) => {
        const [node, client] = [new ListeningEnd(), new DiallingEnd()];
        let atMs = 0;
        for (const delayMs of answers) {
          const stamp = node.stamp(there + atMs);
          atMs += delayMs;
          client.sentAt(stamp, here + atMs);
        }
        const sentMs = there + atMs;
        const found = node.sentAt(client.stamp(here + atMs), sentMs + waited);
        if (waited <= 90) assertEquals(found, sentMs + waited);
        assert(
          found <= sentMs + 203 && found >= sentMs + Math.min(waited, 98),
          `${found - sentMs} of ${waited}`,
        );
      },
    ),
  );
});

Deno.test("clocks that drift apart do not make a request seem late, even after hours of silence", () => {
  const [node, client] = [new ListeningEnd(), new DiallingEnd()];
  const [hourMs, rate] = [3_600_000, 1.0005];
  for (let ms = 0; ms < 100 * hourMs; ms += 10 * hourMs) {
    assertEquals(node.sentAt(client.stamp(ms), ms * rate), ms * rate);
    client.sentAt(node.stamp(ms * rate), ms);
  }
});

Deno.test("after a client's clock has stood still, the node overestimates the age of its requests until the client gets an answer", () => {
  const [node, client] = [new ListeningEnd(), new DiallingEnd()];
  client.sentAt(node.stamp(0), 0);
  // The client's clock stood still for a minute, so its request seems to be a minute old.
  assertEquals(node.sentAt(client.stamp(10), 60_010), 210);
  client.sentAt(node.stamp(60_020), 20);
  assertEquals(node.sentAt(client.stamp(30), 60_030), 60_030);
});

Deno.test("a lease never ends later at the node than at its sender, whatever the drift and the delays are", async () => {
  const clock = fc.double({ min: 0, max: 2 ** 33, noNaN: true });
  const span = (max: number) => fc.double({ min: 0, max, noNaN: true });
  const frames = fc.array(fc.tuple(fc.oneof(span(10), span(10 ** 7)), span(5_000)), {
    minLength: 1,
    maxLength: 20,
  });
  const rate = fc.double({ min: 0.999, max: 1.001, noNaN: true });
  await fc.assert(
    fc.property(
      clock,
      clock,
      rate,
      frames,
      fc.oneof(span(1_000), span(10 ** 7)),
      (here, there, rate, frames, leaseMs) => {
        const [node, client] = [new ListeningEnd(), new DiallingEnd()];
        let atMs = 0;
        for (const [pauseMs, delayMs] of frames) {
          const stamp = node.stamp(there + rate * (atMs += pauseMs));
          client.sentAt(stamp, here + (atMs += delayMs));
          const trueMs = there + rate * (atMs + leaseMs);
          const earlyMs = trueMs - fromWire(client.earliestStamp(here + atMs + leaseMs), there + rate * atMs);
          assert(earlyMs > -0.001, `${-earlyMs} ms too late`); // the margin is for the rounding of doubles
          assert(earlyMs < 3 + 1.002 * delayMs + 0.002 * leaseMs, `${earlyMs} ms too early`);
        }
      },
    ),
    { numRuns: 2_000 },
  );
});

Deno.test("a lease does not end late at a node whose clock a time daemon has slowed down by ten percent", () => {
  const [node, client] = [new ListeningEnd(), new DiallingEnd()];
  for (let ms = 0; ms < 60_000; ms += 100) {
    client.sentAt(node.stamp(0.9 * ms), ms);
    assert(fromWire(client.earliestStamp(ms), 0.9 * ms) <= 0.9 * ms);
  }
});

Deno.test("a sender that has been running for months gets the lease right on a new connection", () => {
  for (const days of [1, 60, 100, 150, 400]) {
    const [client, nowMs] = [new DiallingEnd(), days * 86_400_000];
    client.sentAt(new ListeningEnd().stamp(5_000), nowMs);
    assertEquals(fromWire(client.earliestStamp(nowMs + 160), 5_000), 5_159, `${days} days`);
  }
});
