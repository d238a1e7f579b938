// Sends one pipeline of INCRs with the default options of go-redis, for
// tests/real_processes/redis/night/long_pipeline_test.ts. The arguments are a port and the number of keys.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/redis/go-redis/v9"
)

func main() {
	ctx := context.Background()
	count, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	pipeline := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + os.Args[1]}).Pipeline()
	for index := 0; index < count; index++ {
		pipeline.Incr(ctx, fmt.Sprintf("go-redis:%d", index))
	}
	if _, err := pipeline.Exec(ctx); err != nil {
		log.Fatal(err)
	}
}
