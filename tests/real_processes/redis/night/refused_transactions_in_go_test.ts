/** Tests that go-redis, with its default options, reports why a transaction over too many keys was refused. */

import { LIMITS } from "../../../../storage/util/limits.ts";
import { assertEquals, assertMatch } from "../../../../storage/util/testing/assert.ts";
import { Fleet } from "../../helpers/fleet.ts";
import { isInstalled, outputOf, Scratch } from "../../helpers/harness.ts";

const PROGRAM = `
package main

import (
  "context"
  "fmt"
  "os"

  "github.com/redis/go-redis/v9"
)

func main() {
  ctx := context.Background()
  client := redis.NewClient(&redis.Options{Addr: os.Args[1]})
  transaction := client.TxPipeline()
  first := transaction.Decr(ctx, "a")
  for index := range ${LIMITS.transactionKeys} {
    transaction.Incr(ctx, fmt.Sprint("b", index))
  }
  _, err := transaction.Exec(ctx)
  fmt.Println(err)
  fmt.Println(first.Err())
  fmt.Println(client.Exists(ctx, "a", "b0").Result())
}`;

Deno.test({
  name: "go-redis returns the advice for a refused transaction, and for each of its commands",
  ignore: !isInstalled("go"),
  async fn() {
    using scratch = new Scratch();
    const { path } = scratch;
    for (const file of ["go.mod", "go.sum"]) {
      const source = new URL(`../../helpers/redis_clients/go_redis/${file}`, import.meta.url);
      Deno.copyFileSync(source, `${path}/${file}`);
    }
    Deno.writeTextFileSync(`${path}/main.go`, PROGRAM);
    await using fleet = await Fleet.start({ nodes: 1, hasRedis: true });
    const output = await outputOf(
      path,
      "go",
      "run",
      "-buildvcs=false",
      ".",
      `127.0.0.1:${fleet.redisPorts[0]}`,
    );
    const [ofTransaction, ofCommand, existing] = output.split("\n");
    assertMatch(ofTransaction!, /^EXECABORT .*use a pipeline without MULTI/);
    assertEquals([ofCommand, existing], [ofTransaction, "0 <nil>"]);
  },
});
