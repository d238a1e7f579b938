/**
 * The Redis geospatial commands. A place is a member of a sorted set. Its score is a geohash, which interleaves 26 bits
 * of longitude with 26 bits of latitude.
 *
 * A search scans all members, because the command has already read the whole set anyway.
 */

import { type Arguments, parseDouble, parseInteger, SYNTAX_ERROR, word } from "./arguments.ts";
import { compareScored } from "../../../storage/collections/collections.ts";
import { type DataCommand, type DataCommands, KEY, reads, TWO_KEYS, writes } from "./command.ts";
import type { KeySpace, KeyState } from "./key_space.ts";
import { bulk, Double, NULL_ARRAY, type RedisReply, ReplyError } from "./reply.ts";
import { addMembers, storeMembers } from "./sorted_set_commands.ts";

/** A longitude and a latitude, in degrees. */
type Place = readonly [longitude: number, latitude: number];

const BITS = 26;
/** The greatest latitude of the Web Mercator projection. */
const LATITUDE_LIMIT = 85.05112878;
/** The earth's radius as Redis defines it. Redis models the earth as a sphere. */
const EARTH_RADIUS_METERS = 6_372_797.560856;
const METERS = new Map(Object.entries({ m: 1, km: 1_000, ft: 0.3048, mi: 1_609.34 }));
const BASE_32 = "0123456789bcdefghjkmnpqrstuvwxyz";
const PLACE_UNITS = 12;

function toScore([longitude, latitude]: Place, limit = LATITUDE_LIMIT): number {
  const [x, y] = [(longitude + 180) / 360 * 2 ** BITS, (latitude + limit) / (2 * limit) * 2 ** BITS];
  let score = 0;
  for (let bit = BITS; bit >= 0; bit--) score = 4 * score + 2 * (x >> bit & 1) + (y >> bit & 1);
  return score;
}

/** Decodes a score to the centre of its geohash cell. */
function toPlace(score: number): Place {
  let [x, y] = [0, 0];
  for (let bit = 0, rest = score; bit <= BITS; bit++, rest /= 4) {
    x |= (rest >> 1 & 1) << bit;
    y |= (rest & 1) << bit;
  }
  const middle = (cell: number, limit: number) => {
    const edge = (index: number) => -limit + index / 2 ** BITS * (2 * limit);
    return Math.min(limit, (edge(cell) + edge(cell + 1)) / 2);
  };
  return [middle(x, 180), middle(y, LATITUDE_LIMIT)];
}

/** The haversine formula. */
function metersBetween(from: Place, to: Place): number {
  const radians = (degrees: number) => degrees * (Math.PI / 180);
  const haversine = (axis: 0 | 1) => Math.sin((radians(to[axis]) - radians(from[axis])) / 2) ** 2;
  const sum = haversine(1) + Math.cos(radians(from[1])) * Math.cos(radians(to[1])) * haversine(0);
  return 2 * EARTH_RADIUS_METERS * Math.asin(Math.min(1, Math.sqrt(sum)));
}

/** Redis writes degrees with 17 digits after the point. */
class Degrees extends Double {
  override toString(): string {
    return this.value.toFixed(17).replace(/\.?0+$/, "");
  }
}

const placeReply = (place: Place) => place.map((degrees) => new Degrees(degrees));

function parsePlace(words: Arguments): Place {
  const place = [parseDouble(words[0]!), parseDouble(words[1]!)] as const;
  if (Math.abs(place[0]) <= 180 && Math.abs(place[1]) <= LATITUDE_LIMIT) return place;
  const shown = place.map((degrees) => degrees.toFixed(6).replace("Infinity", "inf"));
  throw new ReplyError(`ERR invalid longitude,latitude pair ${shown}`);
}

function parseUnit(given: Uint8Array | undefined): number {
  const meters = METERS.get(word(given));
  if (meters === undefined) throw new ReplyError("ERR unsupported unit provided. please use M, KM, FT, MI");
  return meters;
}

function placeOf(key: KeyState, member: Uint8Array): Place | null {
  key.space.spend(PLACE_UNITS);
  const score = key.collection("zset").scoreOf(member);
  return score === null ? null : toPlace(score);
}

function add(key: KeyState, words: Arguments): RedisReply {
  key.space.spend(2 * PLACE_UNITS * words.length);
  const flags = new Set<string>();
  let first = 0;
  while (["nx", "xx", "ch"].includes(word(words[first]))) flags.add(word(words[first++]));
  const count = (words.length - first) / 3;
  if (count === 0 || !Number.isInteger(count)) throw new ReplyError(SYNTAX_ERROR);
  if (flags.has("nx") && flags.has("xx")) throw new ReplyError(SYNTAX_ERROR);
  const members = Array.from({ length: count }, (_, index) => {
    const given = words.slice(first + 3 * index, first + 3 * index + 3);
    return { score: toScore(parsePlace(given)), member: given[2]! };
  });
  return addMembers(key, members, flags);
}

function distance(key: KeyState, [first, second, unit, ...others]: Arguments): RedisReply {
  if (others.length > 0) throw new ReplyError(SYNTAX_ERROR);
  const meters = unit === undefined ? 1 : parseUnit(unit);
  const [from, to] = [placeOf(key, first!), placeOf(key, second!)];
  return from && to && bulk((metersBetween(from, to) / meters).toFixed(4));
}

/**
 * Returns the standard geohash string. Unlike the stored scores, it uses the full latitude range up to the poles. The
 * eleventh character is always `0`, because a score has too few bits left for it.
 */
function geohash(place: Place): Uint8Array {
  const score = toScore(place, 90);
  return bulk(Array.from({ length: 10 }, (_, at) => BASE_32[score / 2 ** (47 - 5 * at) & 31]).join("") + "0");
}

interface PlaceSearch {
  /** The centre of the search. Null if it is given as a member (FROMMEMBER), but the key does not exist. */
  center?: Place | null;
  /** The radius, or the width and the height, in meters. */
  sizes?: readonly number[];
  unitMeters: number;
  count?: number;
  /** 1 is ASC, -1 is DESC, and 0 is any order. */
  order: number;
  readonly flags: Set<string>;
}

/** Reads the sizes and the unit that follow BYRADIUS or BYBOX. */
function parseShape(words: Arguments): Pick<PlaceSearch, "sizes" | "unitMeters"> {
  const names = words.length === 2 ? ["radius"] : ["width", "height"];
  const sizes = names.map((name, at) => parseDouble(words[at]!, `ERR need numeric ${name}`));
  if (sizes.some((size) => size < 0)) {
    throw new ReplyError(`ERR ${names.toReversed().join(" or ")} cannot be negative`);
  }
  const unitMeters = parseUnit(words.at(-1));
  return { sizes: sizes.map((size) => size * unitMeters), unitMeters };
}

function parseSearch(key: KeyState, words: Arguments, isStore: boolean): PlaceSearch {
  const search: PlaceSearch = { unitMeters: 1, order: 0, flags: new Set() };
  const { flags } = search;
  for (let at = 0; at < words.length;) {
    const option = word(words[at++]);
    /** Consumes the `count` arguments of an option. Throws if any is missing, or the conflicting `other` was given. */
    const take = (count: number, other = "") => {
      if (at + count > words.length || flags.has(other)) throw new ReplyError(SYNTAX_ERROR);
      const taken = words.slice(at, at + count);
      at += count;
      return taken;
    };
    if (option === "asc" || option === "desc") search.order = option === "asc" ? 1 : -1;
    else if (option === "fromlonlat") search.center = parsePlace(take(2, "frommember"));
    else if (option === "byradius") Object.assign(search, parseShape(take(2, "bybox")));
    else if (option === "bybox") Object.assign(search, parseShape(take(3, "byradius")));
    else if (option === "frommember") {
      search.center = placeOf(key, take(1, "fromlonlat")[0]!);
      if (search.center === null && key.exists) {
        throw new ReplyError("ERR could not decode requested zset member");
      }
    } else if (option === "count") {
      search.count = parseInteger(take(1)[0]);
      if (search.count < 1) throw new ReplyError("ERR COUNT must be > 0");
    } else if (!/^(any|with(dist|hash|coord))$/.test(option) && !(isStore && option === "storedist")) {
      throw new ReplyError(SYNTAX_ERROR);
    }
    flags.add(option);
  }
  if (isStore && [...flags].some((flag) => flag.startsWith("with"))) {
    throw new ReplyError(
      "ERR GEOSEARCHSTORE is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
    );
  }
  const missing = search.center === undefined
    ? "FROMMEMBER or FROMLONLAT"
    : !search.sizes && "BYRADIUS and BYBOX";
  if (missing) {
    throw new ReplyError(
      `ERR exactly one of ${missing} can be specified for GEOSEARCH${isStore ? "STORE" : ""}`,
    );
  }
  if (flags.has("any") && !flags.has("count")) {
    throw new ReplyError("ERR the ANY argument requires COUNT argument");
  }
  return search;
}

/** Returns the members that a search finds, with their distances in the unit of the search. */
function find(key: KeyState, words: Arguments, isStore: boolean) {
  const set = key.collection("zset");
  const { center, sizes, unitMeters, count, order, flags } = parseSearch(key, words, isStore);
  const [size, height] = sizes!;
  key.space.spend(2 * PLACE_UNITS * set.entries.length);
  const found = set.slice().flatMap(({ member, score }) => {
    const place = toPlace(score);
    const meters = metersBetween(center!, place);
    const corner: Place = [center![0], place[1]];
    const isInside = height === undefined
      ? meters <= size!
      : metersBetween(corner, center!) <= height / 2 && metersBetween(corner, place) <= size! / 2;
    return isInside ? [{ member, score, place, distance: meters / unitMeters }] : [];
  });
  if (order !== 0 || count !== undefined) found.sort((a, b) => (order || 1) * (a.distance - b.distance));
  return { found: found.slice(0, count), flags };
}

function search(key: KeyState, words: Arguments): RedisReply {
  const { found, flags } = find(key, words, false);
  return found.map(({ member, score, place, distance }) => {
    const row: RedisReply[] = [member];
    if (flags.has("withdist")) row.push(bulk(distance.toFixed(4)));
    if (flags.has("withhash")) {
      row.push(BigInt.asIntN(64, BigInt(Number.isFinite(score) ? Math.trunc(score) : 0)));
    }
    if (flags.has("withcoord")) row.push(placeReply(place));
    return row.length === 1 ? member : row;
  });
}

function storeFound(space: KeySpace, [destination, source, ...words]: Arguments): RedisReply {
  const { found, flags } = find(space.key(source!), words, true);
  const members = flags.has("storedist")
    ? found.map((place) => ({ ...place, score: place.distance }))
    : found;
  return storeMembers(space.key(destination!), members.sort(compareScored));
}

/** Makes GEORADIUS or a similar command. They are older spellings of GEOSEARCH and GEOSEARCHSTORE. */
function searchingRadius(from: "fromlonlat" | "frommember", mayStore: boolean): DataCommand {
  // Argument positions are relative to the key, which is at 0.
  const radiusAt = from === "fromlonlat" ? 3 : 2;
  const isStoreOption = (words: Arguments, at: number) =>
    mayStore && /^store(dist)?$/.test(word(words[at])) && at + 1 < words.length;
  const translate = (words: Arguments) => {
    const options = [
      bulk(from),
      ...words.slice(1, radiusAt),
      bulk("byradius"),
      ...words.slice(radiusAt, radiusAt + 2),
    ];
    let storeAt: number | undefined;
    for (let at = radiusAt + 2; at < words.length; at++) {
      if (isStoreOption(words, at)) storeAt = at++;
      else options.push(/^(from|by|store)/.test(word(words[at])) ? bulk("unknown") : words[at]!);
    }
    if (storeAt === undefined) return { options };
    if (word(words[storeAt]) === "storedist") options.splice(radiusAt + 3, 0, words[storeAt]!);
    return { options, destination: words[storeAt + 1]! };
  };
  const run = (space: KeySpace, words: Arguments) => {
    const { options, destination } = translate(words);
    if (destination === undefined) return search(space.key(words[0]!), options);
    return storeFound(space, [destination, words[0]!, ...options]);
  };
  const summary = `Like GEOSEARCH with ${from.toUpperCase()} and BYRADIUS.${
    mayStore ? " Options: STORE, STOREDIST." : ""
  }`;
  const command = { arity: -3 - radiusAt, keys: KEY, summary, run };
  if (!mayStore) return command;
  return {
    ...command,
    isWrite: true,
    destination: 0,
    findDestination: (words) => translate(words.slice(1)).destination,
  };
}

export const GEO_COMMANDS: DataCommands = {
  geoadd: writes(-5, "Adds places to a sorted set. Returns how many are new. Options: NX, XX, CH.", add),
  geopos: reads(-2, "Returns the longitude and the latitude of members.", (key, members) => {
    key.collection("zset");
    return members.map((member) => placeOf(key, member)).map((place) =>
      place ? placeReply(place) : NULL_ARRAY
    );
  }),
  geohash: reads(-2, "Returns the geohashes of members.", (key, members) => {
    key.collection("zset");
    return members.map((member) => placeOf(key, member)).map((place) => place && geohash(place));
  }),
  geodist: reads(-4, "Returns the distance between two members.", distance),
  geosearch: reads(-7, "Returns the members within a circle or a box.", search),
  geosearchstore: {
    arity: -8,
    keys: TWO_KEYS,
    isWrite: true,
    destination: 0,
    summary: "Like GEOSEARCH, but writes the result to the first key. Returns its size.",
    run: storeFound,
  },
  georadius: searchingRadius("fromlonlat", true),
  georadius_ro: searchingRadius("fromlonlat", false),
  georadiusbymember: searchingRadius("frommember", true),
  georadiusbymember_ro: searchingRadius("frommember", false),
};
