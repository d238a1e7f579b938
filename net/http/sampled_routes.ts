/** Lets an HTTP request for one key count exactly once in `denamo top` (`actors/kv/call_sampler.ts`). */

import type { CallSample, CallSampler } from "../../actors/kv/call_sampler.ts";
import { percentDecode } from "./parameters.ts";
import type { Route } from "./route.ts";

/**
 * Wraps a route so that each request is sampled once. Counting the calls to `Kv` would be wrong: a conditional write
 * makes several, and a request that the route refuses makes none.
 */
export function sampledOnce(sampler: CallSampler, route: Route): Route {
  async function answerSampled(sample: CallSample, call: Parameters<Route["answer"]>[0]) {
    let isRefused = true;
    sample.requests.set(call.request, false);
    try {
      const answer = await route.answer(call);
      isRefused = answer.status >= 400;
      return answer;
    } finally {
      if (isRefused && !sample.requests.get(call.request)) {
        const key = percentDecode(call.item);
        const tally = { calls: 1, bytes: key?.length ?? 0, failed: 1 };
        if (key) sample.addToKey(key, 0, tally);
        sample.addToUser(call.user?.name, tally);
      }
      sample.requests.delete(call.request); // later reads of a watch count separately, as on the native port
    }
  }
  return {
    ...route,
    answer: (call) => sampler.current === null ? route.answer(call) : answerSampled(sampler.current, call),
  };
}
