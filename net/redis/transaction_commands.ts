/** Commands for transactions: MULTI and EXEC. They are not isolated: other clients may see a part of the changes. */

import { type Commands, keyless } from "./resp_command.ts";
import { ReplyError } from "../../actors/datatypes/reply.ts";

export const TRANSACTIONS: Commands = {
  multi: {
    arity: 1,
    isImmediate: true,
    summary: "Begins a batch: the next commands wait for EXEC.",
    run(client) {
      if (client.transaction !== null) throw new ReplyError("ERR MULTI calls can not be nested");
      client.transaction = { calls: [], sizeBytes: 0, isBroken: false };
      return "OK";
    },
  },
  exec: {
    arity: 1,
    isImmediate: true,
    runsAlone: true,
    summary:
      "Runs the commands of a batch, and returns their replies. Nothing is undone if one of them fails.",
    run(client) {
      const { transaction } = client;
      client.transaction = null;
      if (transaction === null) throw new ReplyError("ERR EXEC without MULTI");
      if (transaction.isBroken) {
        throw new ReplyError("EXECABORT Transaction discarded because of previous errors.");
      }
      return client.execute(transaction.calls);
    },
  },
  discard: {
    arity: 1,
    isImmediate: true,
    summary: "Forgets the commands of a batch.",
    run(client) {
      if (client.transaction === null) throw new ReplyError("ERR DISCARD without MULTI");
      client.transaction = null;
      return "OK";
    },
  },
  unwatch: keyless(1, "Does nothing, because WATCH is refused.", () => "OK"),
};
