// Checks the job queue Asynq during a failover. Its arguments are the ports of the sentinels.
// libraries_during_failover_test.ts runs this program, and kills a node after it has printed "ready".
package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9/logging"
)

// How many tasks an exact round enqueues for now, and how many for later. One script moves all tasks that are due, and
// declares none of their keys.
const tasksPerRound = 40

var (
	mutex   sync.Mutex
	runs    = map[string]int{}
	clients []*asynq.Client
)

func countRun(_ context.Context, task *asynq.Task) error {
	mutex.Lock()
	defer mutex.Unlock()
	runs[task.ResultWriter().TaskID()]++
	return nil
}

func runsOf(id string) int {
	mutex.Lock()
	defer mutex.Unlock()
	return runs[id]
}

func enqueue(index int, options ...asynq.Option) (string, error) {
	id := rand.Text()
	_, err := clients[index%len(clients)].Enqueue(asynq.NewTask("count", nil, asynq.TaskID(id)), options...)
	return id, err
}

// Every call must succeed, and every task must run exactly once.
func runExactRound() {
	var ids []string
	due := asynq.ProcessAt(time.Now().Add(5 * time.Second))
	for _, options := range [][]asynq.Option{{due}, {}} {
		for index := range tasksPerRound {
			id, err := enqueue(index, options...)
			if err != nil {
				log.Fatal(err)
			}
			ids = append(ids, id)
		}
	}
	for slices.ContainsFunc(ids, func(id string) bool { return runsOf(id) == 0 }) {
		time.Sleep(20 * time.Millisecond)
	}
	if slices.ContainsFunc(ids, func(id string) bool { return runsOf(id) > 1 }) {
		log.Fatal("a task has run twice")
	}
}

// Enqueues tasks until the node is dead, and each client has succeeded again. Returns the acknowledged tasks.
func enqueueDuringFailover() []string {
	var isKilled atomic.Bool
	go func() {
		bufio.NewScanner(os.Stdin).Scan()
		isKilled.Store(true)
	}()
	fmt.Println("ready")
	var ids []string
	for index, successes := 0, 0; successes < len(clients); index++ {
		wasKilled := isKilled.Load()
		id, err := enqueue(index)
		if err != nil {
			successes = 0
			continue
		}
		ids = append(ids, id)
		if wasKilled {
			successes++
		}
	}
	return ids
}

func main() {
	logging.Disable() // go-redis reports each failover on standard error
	var sentinels []string
	for _, port := range os.Args[1:] {
		sentinels = append(sentinels, "127.0.0.1:"+port)
	}
	var connection asynq.RedisFailoverClientOpt
	for first := range sentinels {
		connection = asynq.RedisFailoverClientOpt{
			MasterName:    "mymaster",
			SentinelAddrs: slices.Concat(sentinels[first:], sentinels[:first]),
		}
		clients = append(clients, asynq.NewClient(connection))
		server := asynq.NewServer(connection, asynq.Config{LogLevel: asynq.FatalLevel})
		if err := server.Start(asynq.HandlerFunc(countRun)); err != nil {
			log.Fatal(err)
		}
	}
	runExactRound()
	acknowledged := enqueueDuringFailover()
	runExactRound()

	// If a worker lost the reply that gave it a task, Asynq runs that task only minutes later, when its lease has expired.
	inspector := asynq.NewInspector(connection)
	for _, id := range acknowledged {
		if _, err := inspector.GetTaskInfo("default", id); err != nil && runsOf(id) == 0 {
			log.Fatalf("task %s has not run, and is not in the queue: %v", id, err)
		}
	}
	fmt.Println("asynq")
}
