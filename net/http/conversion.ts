/**
 * Converts between stored bytes and JSON within the node's budgets of time and memory.
 *
 * The problem: a read pays only for the stored bytes. Their JSON may be six times as large, and may take as long as a
 * script. Many readers of one key get their values in the same turn of the event loop.
 *
 * The idea: conversions take turns, and an answer pays for its growth within its turn. If there is no room, the answer
 * is dropped, and is made again when the request has got the bytes. So the node has at most one unpaid answer.
 */

import { memoryFailure } from "../../actors/messages/large_calls.ts";
import type { Turns } from "../../actors/runtime/actor.ts";
import { encodeUtf8 } from "../../storage/util/bytes.ts";
import { crc32c } from "../../storage/util/crc32c.ts";
import { HttpError, type HttpRequest } from "./http_message.ts";

/** The conversion of more bytes may not fit into a slice. */
const MAX_SHORT_BYTES = 256 * 1024;

export interface ConvertingCall {
  readonly request: Pick<HttpRequest, "hold" | "remote">;
  readonly turns: Turns;
}

/** Runs `convert` in the kind of turn that its input needs. Requests from one address count as one client. */
export async function inTurn<T>(
  { request, turns }: ConvertingCall,
  inputBytes: number,
  convert: () => T,
): Promise<T> {
  const client = crc32c(encodeUtf8(request.remote));
  if (inputBytes <= MAX_SHORT_BYTES) return await turns.inSlice(client, convert);
  const { promise, resolve } = Promise.withResolvers<void>();
  const turn = turns.askForLongTurn(client, resolve);
  await promise;
  try {
    return await turns.inSlice(client, convert);
  } finally {
    turn.end();
  }
}

/**
 * Returns the result of `format`. In the request's hold, it takes the place of the `storedBytes` of a read.
 *
 * @throws {HttpError} if the result can never fit, or the client has left
 */
export async function formatPaid(
  call: ConvertingCall,
  storedBytes: number,
  format: () => Uint8Array,
): Promise<Uint8Array> {
  const { hold } = call.request;
  let paidBytes = storedBytes;
  let lackingBytes = 0;
  while (true) {
    const paid = await inTurn(call, storedBytes, () => {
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
