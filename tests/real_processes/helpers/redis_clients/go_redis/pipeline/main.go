// Sends one pipeline of INCRs with the default options of go-redis, for
// tests/real_processes/redis/night/long_pipeline_test.ts. The arguments are a port, the number of keys, and whether an
// EXPIRE follows each INCR.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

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
		key := fmt.Sprintf("go-redis:%d:%d", count, index)
		pipeline.Incr(ctx, key)
		if os.Args[3] == "true" {
			pipeline.Expire(ctx, key, time.Hour)
		}
	}
	if _, err := pipeline.Exec(ctx); err != nil {
		log.Fatal(err)
	}
}
