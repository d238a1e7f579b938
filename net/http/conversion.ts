/**
 * Converts between stored bytes and JSON within the node's time and memory budgets.
 *
 * The problem: a read reserves memory only for the stored bytes. Their JSON may be six times as large, and producing it
 * may take as long as running a script. Many readers of one key receive their values in the same turn of the event
 * loop.
 *
 * The idea: conversions run one at a time, and each immediately reserves the extra memory that its result needs. If the
 * budget has no room, the result is dropped, and is produced again once the request has been granted the memory. So the
 * node holds at most one response that the budget does not cover.
 */

import { memoryFailure } from "../../actors/calls/large_calls.ts";
import type { ClientScheduler } from "../../actors/runtime/actor.ts";
import { runLongWork } from "../../actors/runtime/long_work.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { HttpError, type HttpRequest } from "./http_message.ts";

/**
 * An input larger than this is converted as long-running work, because it may take longer than one time slice of the
 * scheduler.
 */
const MAX_SHORT_BYTES = 256 * 1024;

export interface ConvertingCall {
  readonly request: Pick<HttpRequest, "hold" | "remote">;
  readonly scheduler: ClientScheduler;
}

/**
 * Runs `convert` in a time slice, or as long-running work if its input is large. The scheduler treats all requests from
 * one address as one client.
 */
export async function scheduleConversion<T>(
  { request, scheduler }: ConvertingCall,
  inputBytes: number,
  convert: () => T,
): Promise<T> {
  const client = crc32c(encodeUtf8(request.remote));
  if (inputBytes <= MAX_SHORT_BYTES) return await scheduler.inSlice(client, convert);
  return await runLongWork(scheduler, client, convert);
}

/**
 * Runs `format`, and reserves memory for its result. The request has already reserved `storedBytes` for the values that
 * it read, so only the excess is added.
 *
 * @param workBytes the cost of `format`, expressed as the size of a value that takes equally long to convert
 * @throws {HttpError} if the result can never fit into the memory budget, or the client has disconnected
 */
export async function formatWithinBudget(
  call: ConvertingCall,
  storedBytes: number,
  format: () => Uint8Array,
  workBytes = storedBytes,
): Promise<Uint8Array> {
  const { hold } = call.request;
  let paidBytes = storedBytes;
  let lackingBytes = 0;
  while (true) {
    const paid = await scheduleConversion(call, workBytes, () => {
      if (hold.account.isClosed) throw new HttpError(memoryFailure(hold, "closed"));
      const bytes = format();
      lackingBytes = Math.max(0, bytes.length - paidBytes);
      return hold.tryTake(lackingBytes) ? bytes : null;
    });
    if (paid !== null) return paid;
    const grant = await hold.take(lackingBytes);
    if (grant !== "granted") throw new HttpError(memoryFailure(hold, grant));
    paidBytes += lackingBytes;
  }
}
