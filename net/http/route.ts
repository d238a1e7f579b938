/** The table of routes. It decides which route answers a request, and the OpenAPI document is made from it. */

import type { User } from "../../actors/admin_rules/users.ts";
import { didYouMean } from "../../storage/util/suggest.ts";
import { type HttpAnswer, type HttpRequest, refusal } from "./http_message.ts";
import type { Parameters, ValuesOf } from "./parameters.ts";
import type { JsonSchema } from "./openapi.ts";
import type { ClientScheduler } from "../../actors/runtime/actor.ts";

export interface RouteCall<P extends Parameters> {
  readonly request: HttpRequest;
  readonly scheduler: ClientScheduler;
  /** The user who sent the request. Null if no login is required: then everything is allowed. */
  readonly user: User | null;
  /** The last part of the path, percent-encoded. Empty if the path of the route is fixed. */
  readonly item: string;
  readonly query: ValuesOf<P>;
}

/** Describes an HTTP response or a request body, for the OpenAPI document. */
export interface BodyDescription {
  readonly description: string;
  /** Maps each content type to the schema of the body. Absent if there is no body. */
  readonly content?: Readonly<Record<string, JsonSchema>>;
  /** Maps the name of each response header to its description. */
  readonly headers?: Readonly<Record<string, string>>;
}

interface Description<P extends Parameters> {
  /** Whether everyone who can reach the port may use the route. If not, `login_rules.ts` decides who may. */
  readonly isPublic?: boolean;
  /** The function name in generated clients. Every route in the OpenAPI document needs a unique one. */
  readonly operationId?: string;
  readonly summary: string;
  readonly description?: string;
  /** The description of the path parameter, such as `{key}` in `/v1/keys/{key}`. Absent if the path has none. */
  readonly item?: string;
  readonly query?: P;
  /**
   * The request headers that the route reads, with their descriptions. `unread_input.ts` refuses any other header that
   * would change the meaning of the request.
   */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: BodyDescription;
  /** The possible responses of the route, by HTTP status. Errors that are common to all routes are not listed. */
  readonly answers: Readonly<Record<number, BodyDescription>>;
  answer(call: RouteCall<P>): HttpAnswer | Promise<HttpAnswer>;
}

export interface Route extends Description<Parameters> {
  readonly method: string;
  readonly path: string;
}

/** Make a route. `place` is its method and path, such as `GET /v1/keys/{key}`. A `GET` route also answers `HEAD`. */
export function route<const P extends Parameters>(
  place: `${"GET" | "PUT" | "POST" | "DELETE"} /${string}`,
  description: Description<P>,
): Route {
  const [method, path] = place.split(" ") as [string, string];
  return { method, path, ...description as unknown as Description<Parameters> };
}

/** Turns `force-remove` into `forceRemove`. */
export function camelCase(words: string): string {
  return words.replaceAll(/-(.)/g, (_, letter) => letter.toUpperCase());
}

export class Routes {
  readonly #all: readonly Route[];
  /** The routes by their paths. A path such as `/v1/keys/{key}` is stored as `/v1/keys/`. */
  readonly #byPath: ReadonlyMap<string, readonly Route[]>;
  /** The beginnings of all paths with a parameter, such as `/v1/keys/`. */
  readonly #beginnings: readonly string[];

  constructor(all: readonly Route[]) {
    this.#all = all;
    this.#byPath = Map.groupBy(all, ({ path }) => path.replace(/\{.*/, ""));
    this.#beginnings = [...this.#byPath.keys()].filter((path) => this.#byPath.get(path)![0]!.path !== path);
  }

  /** Find the route for a request, and the last part of its path. @throws {HttpError} if there is none */
  find(method: string, path: string): { readonly route: Route; readonly item: string } {
    const beginning = this.#beginnings.find((candidate) => path.startsWith(candidate)) ?? path;
    const item = path.slice(beginning.length);
    if (item.includes("/")) throw refusal("bad-request", `after ${beginning}, write each / as %2F`);
    const routes = this.#byPath.get(beginning);
    if (routes === undefined) {
      // Truncate the path, because finding a "did you mean" suggestion for a very long path could take a second.
      const short = path.slice(0, 100);
      const help = didYouMean(short, this.#all.map((route) => route.path));
      throw refusal("not-found", `there is no ${short}${help || "; /v1/openapi.json describes all paths"}`);
    }
    const wanted = method === "HEAD" ? "GET" : method;
    const route = routes.find((candidate) => candidate.method === wanted);
    if (route !== undefined) return { route, item };
    const allow = routes.map((route) => route.method).join(", ");
    throw refusal("wrong-method", `${method} is not allowed for this path; expected ${allow}`, { allow });
  }
}
