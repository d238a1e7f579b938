import fc from "fast-check";
import { assert, assertEquals } from "../../actors/runtime/testing/assert.ts";
import { DiallingEnd, ListeningEnd } from "./sent_at.ts";

Deno.test("a node estimates a request's send time to within 203 ms, whatever the offset of the client's clock", () => {
  const clock = fc.double({ min: 0, max: 2 ** 33, noNaN: true });
  const delay = fc.integer({ min: 0, max: 100 });
  const delays = fc.array(delay, { minLength: 1, maxLength: 20 });
  fc.assert(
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
