/** All messages that actors of different nodes may exchange, except requests for keys. */

import type { AccessProtocol } from "../../actors/access/protocol.ts";
import { decodeUsers } from "../../actors/access/users.ts";
import type { GossiperProtocol } from "../../actors/gossiper/protocol.ts";
import type { HintStoreProtocol } from "../../actors/handoff/protocol.ts";
import type { OperatorActorProtocol } from "../../actors/operator/protocol.ts";
import type { ProblemCode } from "../../actors/operator/verdict.ts";
import type { Change } from "../../actors/lead/change.ts";
import type { ChangeOutcome, LeadProtocol } from "../../actors/lead/protocol.ts";
import type { CollectorProtocol } from "../../actors/repair/collection_core.ts";
import type { RingManagerProtocol } from "../../actors/ring_manager/protocol.ts";
import type { Body, Kind, Protocol, Reply } from "../../actors/runtime/protocol.ts";
import {
  acceptReply,
  acceptRequest,
  prepareReply,
  prepareRequest,
} from "../../actors/ring_manager/commit_codec.ts";
import { MOST_ANNOUNCED } from "../../actors/gossiper/addresses.ts";
import { GOSSIP_BYTES } from "../../actors/gossiper/gossip_codec.ts";
import { DIGEST_BYTES } from "../../actors/repair/digest.ts";
import { HASH_BYTES } from "../../actors/objects/hash.ts";
import {
  PAGE_ENTRIES,
  type ReadAnswer,
  type ReplicaStoreProtocol,
} from "../../actors/replica_store/protocol.ts";
import { TREE_ITEMS } from "../../actors/replica_store/tree_protocol.ts";
import { LIMITS } from "../../actors/runtime/limits.ts";
import {
  bytes,
  flag,
  hexId,
  integer,
  list,
  nullable,
  oneOf,
  optional,
  real,
  record,
  type Shape,
  ShapeError,
  tagged,
  text,
} from "../../actors/runtime/shape.ts";
import type { RedisPortProtocol } from "../resp/redis_port.ts";
import { parseAddress } from "./address.ts";
import { FAILURE_CODES } from "./messages/requests.ts";

/**
 * The messages that an actor accepts from other nodes, with the shapes of their bodies and replies. The compiler
 * compares each shape with the actor's protocol.
 */
type Shapes<P extends Protocol> = {
  readonly [K in Kind<P>]?: { readonly body: Shape<Body<P, K>>; readonly reply?: Shape<Reply<P, K>> };
};

const held = { object: nullable(bytes(LIMITS.messageBytes)), stamp: optional(integer(0)) };
const refused = { epoch: optional(integer(1)) };
const readFailure = tagged("code", {
  "not-whole": held,
  unreadable: refused,
  "wrong-epoch": refused,
  overloaded: refused,
  unavailable: refused,
});
const readAnswer: Shape<ReadAnswer> = (value, path) => {
  const { ok } = record({ ok: flag })(value, path);
  return ok ? { ok, ...record(held)(value, path) } : { ok, ...readFailure(value, path) };
};

const hostAndPort: Shape<string> = (value, path) => {
  const address = text(LIMITS.nameBytes, 1)(value, path);
  if (parseAddress(address) === null) throw new ShapeError(path, "host:port", value);
  return address;
};

const partition = integer(0, LIMITS.partitions - 1);
const partitions = list(partition, LIMITS.partitions);
const counts = list(integer(0), LIMITS.partitions);
const key = bytes(LIMITS.storedKeyBytes, 1);
const entries = list(record({ key, object: bytes(LIMITS.messageBytes) }), PAGE_ENTRIES);
const placement = { partition, epoch: integer(1) };
const cut = nullable(key);
const digests = list(nullable(bytes(DIGEST_BYTES, DIGEST_BYTES)), TREE_ITEMS);
const hash = bytes(HASH_BYTES, HASH_BYTES);
const keyHashes = list(record({ key, hash }), PAGE_ENTRIES);
const life = text(64);
const step = { body: record({ epoch: integer(1), ring: integer(1), life }), reply: record({ ok: flag }) };

const digest = { epoch: integer(1), checksum: integer(0, 0xffff_ffff) };

/** A member's id, how often its process has started, and its address. A message with an invalid address is refused. */
const announcement = record({ node: hexId(16), life: integer(1, 0xffff_ffff), address: hostAndPort });

/** An encoded table of users. */
const users: Shape<Uint8Array> = (value, path) => {
  const table = bytes(LIMITS.frameBytes)(value, path);
  decodeUsers(table);
  return table;
};

const figure = real(0, Number.MAX_VALUE);
/** A text for people, such as the description of a problem. It may list the addresses of all members. */
const words = text(512 * 1024);

/** A problem that a member reports. `code` may be any text, because newer releases may have new codes. */
const problem = record({
  code: text(64) as Shape<ProblemCode>,
  member: nullable(words),
  severity: oneOf("degraded", "failing"),
  message: words,
  forMs: figure,
  help: list(record({ purpose: words, command: words }), LIMITS.members),
});

const value = bytes(LIMITS.valueBytes);
const expiresMs = optional(integer(0));
const change: Shape<Change> = tagged("kind", {
  set: {
    value,
    when: oneOf("always", "absent", "present", "greater", "less"),
    keepsExpiry: flag,
    expiresMs,
    contentType: optional(text(255, 1)),
  },
  delete: {},
  append: { value },
  overwrite: { offset: integer(0), value },
  increment: { amount: text(1024), isWhole: flag },
  expire: { expiresMs, only: list(oneOf("none", "some", "later", "sooner"), 4) },
});
const keyChange = record({ key, change, timeoutMs: integer(0), requestId: hexId(16) });
const changeFailure = record({ code: oneOf(...FAILURE_CODES), message: text(1024), definite: flag });
const changed = record({
  isWritten: flag,
  answer: nullable(value),
  sizeBytes: integer(0),
  context: bytes(LIMITS.frameBytes),
});
const changeOutcome: Shape<ChangeOutcome> = (value, path) => {
  const { ok } = record({ ok: flag })(value, path);
  return ok ? { ok, ...changed(value, path) } : { ok, ...changeFailure(value, path) };
};

export const CONTROL: {
  readonly access: Shapes<AccessProtocol>;
  readonly gossiper: Shapes<GossiperProtocol>;
  readonly ring_manager: Shapes<RingManagerProtocol>;
  readonly hint_store: Shapes<HintStoreProtocol>;
  readonly replica_store: Shapes<ReplicaStoreProtocol>;
  readonly collector: Shapes<CollectorProtocol>;
  readonly operator: Shapes<OperatorActorProtocol>;
  readonly lead: Shapes<LeadProtocol>;
  readonly redis_port: Shapes<RedisPortProtocol>;
} = {
  access: {
    read: {
      body: record({ digest: nullable(integer(0, 0xffff_ffff)) }),
      reply: record({ users: nullable(users) }),
    },
    write: { body: record({ users }), reply: record({ isSaved: flag }) },
  },
  gossiper: {
    gossip: {
      body: record({
        message: bytes(GOSSIP_BYTES),
        wallMs: integer(0),
        collection: record({ announced: integer(0), closed: integer(0), sealed: integer(0), isSure: flag }),
        addresses: optional(list(announcement, MOST_ANNOUNCED)),
      }),
    },
  },
  ring_manager: {
    learn: { body: record({ ring: bytes(LIMITS.frameBytes) }) },
    prepare: { body: prepareRequest, reply: prepareReply },
    accept: { body: acceptRequest, reply: acceptReply },
    voter: { body: record({}), reply: record({ ...digest, votes: flag }) },
    restoreVote: { body: record(digest), reply: record({ ok: flag }) },
  },
  hint_store: {
    left: { body: record({}), reply: record({ epoch: integer(1), count: nullable(integer(0)) }) },
  },
  replica_store: {
    progress: {
      body: record({}),
      reply: record({ epoch: integer(1), since: integer(1), ready: partitions }),
    },
    weigh: { body: record({}), reply: record({ partitions, keys: counts, bytes: counts }) },
    inspect: { body: record({ key, partition }), reply: readAnswer },
    // messages for comparing hash trees
    treeRoots: {
      body: record({ epoch: integer(1), partitions: list(partition, TREE_ITEMS) }),
      reply: record({ ok: flag, digests }),
    },
    treeDigests: {
      body: record({ ...placement, cuts: list(cut, TREE_ITEMS) }),
      reply: record({ ok: flag, digests }),
    },
    treeKeys: {
      body: record({
        ...placement,
        after: cut,
        upTo: cut,
        most: optional(integer(1)),
        withObjects: optional(flag),
      }),
      reply: record({
        ok: flag,
        keys: list(record({ key, hash, object: optional(bytes(LIMITS.messageBytes)) }), PAGE_ENTRIES),
        next: cut,
        isDamaged: flag,
        stamp: optional(integer(0)),
      }),
    },
    treeObjects: {
      body: record({ ...placement, keys: list(key, PAGE_ENTRIES) }),
      reply: record({ ok: flag, entries, done: integer(0, PAGE_ENTRIES), stamp: integer(0) }),
    },
    treeMerge: {
      body: record({ ...placement, entries, stamp: integer(0) }),
      reply: oneOf("taken", "busy", "refused"),
    },
    // messages for the collection of tombstones
    hashes: {
      body: record({ ...placement, keys: list(key, PAGE_ENTRIES) }),
      reply: record({ ok: flag, hashes: list(nullable(hash), PAGE_ENTRIES) }),
    },
    remove: {
      body: record({ ...placement, keys: keyHashes }),
      reply: record({ removed: integer(0, PAGE_ENTRIES) }),
    },
    standing: {
      body: record({}),
      reply: record({ isSerious: flag, incomplete: partitions, sealed: integer(0) }),
    },
  },
  collector: {
    list: {
      body: record({ ring: integer(1) }),
      reply: record({ ring: integer(1), isWell: flag, announced: integer(0), life, listed: integer(0) }),
    },
    announce: step,
    close: step,
    seal: step,
    collect: { body: step.body, reply: record({ removed: integer(0) }) },
  },
  operator: {
    summary: {
      body: record({}),
      reply: record({
        uptimeMs: figure,
        problems: list(problem, 4 * LIMITS.members),
        reads: figure,
        writes: figure,
        failures: figure,
        p99Ms: nullable(figure),
        repairs: figure,
        equalMs: nullable(figure),
        dashboard: nullable(text(LIMITS.nameBytes)),
        keys: figure,
        diskBytes: figure,
        hints: list(record({ node: hexId(16), count: figure, bytes: figure }), LIMITS.members),
        cpuMs: nullable(figure),
        residentBytes: nullable(figure),
      }),
    },
  },
  lead: { apply: { body: keyChange, reply: changeOutcome } },
  redis_port: { address: { body: record({}), reply: record({ address: hostAndPort }) } },
};
