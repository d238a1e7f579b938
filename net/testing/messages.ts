import type { Message } from "../wire/messages/message.ts";
import { ADMIN, ADMIN_REPLY, CONTROL, CONTROL_REPLY } from "../wire/messages/control.ts";
import { ABOUT, HELLO, PING, PONG, REFUSED, WELCOME } from "../wire/messages/handshake_messages.ts";
import {
  APPLIED,
  APPLY,
  KEEP,
  PROBE,
  PROBED,
  READ,
  READ_ANSWER,
  READ_HINT,
  STORED,
  WRITE,
  WRITE_ANSWER,
} from "../wire/messages/replicas.ts";
import {
  CHANGE,
  CHANGED,
  DONE,
  FAILED,
  GET,
  GOT,
  LISTED,
  NOTICE,
  PUT,
  RENEW,
  RENEWED,
} from "../wire/messages/key_messages.ts";
import { TRANSACT, TRANSACTED } from "../wire/messages/transaction_messages.ts";

/** All messages. */
export const MESSAGES: readonly Message<never>[] = [
  ...[HELLO, WELCOME, REFUSED, PING, PONG, ABOUT],
  ...[GET, PUT, GOT, DONE, FAILED, CHANGE, CHANGED, NOTICE, RENEW, RENEWED, LISTED, TRANSACT, TRANSACTED],
  ...[READ, READ_ANSWER, WRITE, WRITE_ANSWER, KEEP, READ_HINT, STORED, PROBE, PROBED, APPLY, APPLIED],
  ...[CONTROL, CONTROL_REPLY, ADMIN, ADMIN_REPLY],
] as unknown as readonly Message<never>[];
