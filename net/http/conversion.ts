/**
 * Converts between stored bytes and JSON within the node's budgets of time and memory.
 *
 * The problem: a read pays only for the stored bytes. Their JSON may be six times as large, and may take as long as a
 * script. Many readers of one key get their values in the same turn of the event loop.
 *
 * The idea: conversions run one at a time, and an answer pays for its growth at once. If there is no room, the answer
 * is dropped, and is made again when the request has got the bytes. So the node has at most one unpaid answer.
 */

import { memoryFailure } from "../../actors/calls/large_calls.ts";
import type { ClientScheduler } from "../../actors/runtime/actor.ts";
import { runLongWork } from "../../actors/runtime/long_work.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { HttpError, type HttpRequest } from "./http_message.ts";

/** The conversion of more bytes may not fit into a slice. */
const MAX_SHORT_BYTES = 256 * 1024;

export interface ConvertingCall {
  readonly request: Pick<HttpRequest, "hold" | "remote">;
  readonly scheduler: ClientScheduler;
}

/** Runs `convert` in a slice, or as long work if its input is large. Requests from one address are one client. */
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
 * Returns the result of `format`. In the request's hold, it takes the place of the `storedBytes` of a read.
 *
 * @param workBytes `format` takes as long as the conversion of one value of this size
 * @throws {HttpError} if the result can never fit, or the client has left
 */
export async function formatPaid(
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
