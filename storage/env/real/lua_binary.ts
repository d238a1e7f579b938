/** Reads the Lua interpreter from its npm package. The file is a part of the program, so the simulator reads it too. */

// Nothing else imports the package. This import makes Deno download it, and `deno compile` include it.
import description from "lua/package.json" with { type: "json" };

/** Returns Lua 5.1 as a WebAssembly binary. @throws {Error} if the file is missing, or may not be read */
export function readLuaBinary(): Uint8Array {
  const { name, version } = description;
  return Deno.readFileSync(new URL(import.meta.resolve(`npm:${name}@${version}/dist/liblua5.1.wasm`)));
}
