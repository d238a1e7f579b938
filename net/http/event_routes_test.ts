import type { OperatorProtocol } from "../../actors/messages/operator_protocol.ts";
import { AskError, type Ref } from "../../actors/runtime/messages.ts";
import { assertEquals, fail } from "../../storage/util/testing/assert.ts";
import { fake } from "../../actors/runtime/testing/fake.ts";
import { stateRoute, UNSEEN_MS, Watcher } from "./event_routes.ts";
import { sender, textOf } from "./testing/api.ts";

type Operator = Ref<OperatorProtocol>;

/** The names and the data of the events in a text. */
function eventsIn(text: string): [name: string, data: Record<string, unknown>][] {
  return [...text.matchAll(/event: (\w+)\ndata: (.*)\n\n/g)].map((
    [, name, data],
  ) => [name!, JSON.parse(data!)]);
}

Deno.test("events: a client gets the state of the node every second, until the client disconnects", async () => {
  const { clock, environment } = fake();
  let epoch = 0;
  let isBusy = false;
  const ask = (kind: string) => {
    if (isBusy) return Promise.reject(new AskError("timeout", { node: "n", actor: "operator" }, kind));
    return Promise.resolve({ epoch });
  };
  const ref = () => ({ ask }) as unknown as never;
  const { begin } = await sender([stateRoute({ ref, environment, crash: () => fail() })])(
    "GET",
    "/v1/events",
  );
  const epochs: unknown[] = [];
  const leave = begin!((text) =>
    void epochs.push(eventsIn(textOf(text)).map(([name, data]) => `${name} ${data["epoch"]}`))
  );
  for (epoch = 1; epoch <= 4; epoch++) {
    isBusy = epoch === 3;
    await clock.advance(1_000);
  }
  leave();
  await clock.advance(5_000);
  assertEquals(epochs, [0, 1, 2, 4].map((epoch) => [`status ${epoch}`, `cluster ${epoch}`]));
  assertEquals(clock.pending, 0);
});

Deno.test("dashboard: a newly opened page first receives the recent history of the metrics; a closed page receives nothing", async () => {
  let sample = { atMs: 0 };
  const ask = () => Promise.resolve({ members: [], problems: [], ring: { epoch: 1 }, change: null, sample });
  const watcher = new Watcher({ ask } as unknown as Operator);
  const next = async () => {
    sample = { atMs: sample.atMs + 1 };
    await watcher.refresh();
  };
  const events: ReturnType<typeof eventsIn> = [];
  const open = () => watcher.add((text) => void events.push(...eventsIn(textOf(text))), null);
  open()();
  assertEquals(watcher.pauseMs, UNSEEN_MS);
  for (let n = 0; n < 3; n++) await next();
  assertEquals(events.map(([name]) => name), ["past"]);
  open();
  // The last overview may be old, so the page has to wait until one is fetched.
  assertEquals(events.map(([name]) => name), ["past", "past"]);
  assertEquals(events[1]![1]["samples"], [{ atMs: 1 }, { atMs: 2 }, { atMs: 3 }]);
  await watcher.refresh(); // the operator returns the same overview again
  await watcher.refresh();
  assertEquals(events.map(([name]) => name), ["past", "past", "overview"]);
  await next();
  assertEquals(events.length, 4);
});
