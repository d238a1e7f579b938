// Drives the Cluster client of go-redis for tests/real_processes/redis/night/cluster_clients_test.ts.
// ../drivers.ts describes the protocol.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"
)

func list(ctx context.Context, cluster *redis.ClusterClient) (any, error) {
	var lock sync.Mutex
	var scanned, keys []string
	err := cluster.ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error {
		lock.Lock()
		defer lock.Unlock()
		scan := master.Scan(ctx, 0, "", 0).Iterator()
		for scan.Next(ctx) {
			scanned = append(scanned, scan.Val())
		}
		if scan.Err() != nil {
			return scan.Err()
		}
		found, err := master.Keys(ctx, "*").Result()
		keys = append(keys, found...)
		return err
	})
	if err != nil {
		return nil, err
	}
	size, err := cluster.DBSize(ctx).Result()
	return []any{scanned, keys, size}, err
}

func main() {
	ctx := context.Background()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: os.Args[1:]})
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.Fields(input.Text())
		var result any
		var err error
		switch words[0] {
		case "add":
			result, err = cluster.SAdd(ctx, words[1], words[2]).Result()
		case "read":
			for _, key := range words[1:] {
				if result, err = cluster.SCard(ctx, key).Result(); err != nil {
					break
				}
			}
		case "list":
			result, err = list(ctx, cluster)
		}
		if err != nil {
			result = err.Error()
		}
		line, _ := json.Marshal(result)
		fmt.Println(string(line))
	}
}
