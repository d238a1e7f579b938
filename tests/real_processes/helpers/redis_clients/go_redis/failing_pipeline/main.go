// Sends pipelines of two INCRs with the default options of go-redis, for
// tests/real_processes/redis/night/failing_pipeline_test.ts. The arguments are an address, the two keys and the
// number of pipelines. For each pipeline, it prints the result of the second INCR and the error of the first.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	ctx := context.Background()
	count, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	client := redis.NewClient(&redis.Options{Addr: os.Args[1]})
	for range count {
		time.Sleep(rand.N(5 * time.Millisecond)) // jitter against the node's timers
		pipeline := client.Pipeline()
		first := pipeline.Incr(ctx, os.Args[2])
		second := pipeline.Incr(ctx, os.Args[3])
		_, _ = pipeline.Exec(ctx) // each command has its own error
		fmt.Println(second.Val(), first.Err())
	}
}
