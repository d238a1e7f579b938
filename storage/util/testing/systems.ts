/** Options of `Deno.test` for a test that needs a certain system. Other systems count the test as ignored. */

/** For a test that needs `/dev/full`, network namespaces, or the behaviour of Linux's loopback device. */
export const NEEDS_LINUX = { ignore: Deno.build.os !== "linux" } as const;

/** For a test that needs `sh`, file modes, or symbolic links, which an ordinary user of Windows cannot create. */
export const NEEDS_UNIX = { ignore: Deno.build.os === "windows" } as const;
