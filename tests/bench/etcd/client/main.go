// Sends the same load to Redis ports or, through etcd's own client, to etcd: client PLAN
//
// The plan and the printed figures are JSON; go_client.ts describes both. The program shares the module of etcd's
// server, so that they have the same version.
package main

import (
	"bufio"
	"context"
	crypto "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand"
	"net"
	"os"
	"sort"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

const (
	valueBytes = 1000
	timeout    = 30 * time.Second
	// The requests in flight in a closed loop.
	callers = 64
	// The Redis connections of an open loop. A wait for a free one counts as latency.
	openLoopConnections = 240
	// How many of the slowest requests are reported.
	slowestCount = 200
)

type plan struct {
	Protocol                       string
	Addresses                      []string
	Keys                           int
	WriteShare, PerSecond, Seconds float64
	Transfers                      *transferPlan
}

type request struct {
	DueAtS  float64 `json:"dueAtS"`
	Ms      float64 `json:"ms"`
	IsWrite bool    `json:"isWrite"`
}

// A sender writes the value, or reads the key if the value is empty.
type sender func(key, value string) error

var errNoValue = errors.New("a key has no value")

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

type connection struct {
	socket net.Conn
	reader *bufio.Reader
}

func dial(address string) connection {
	socket := must(net.Dial("tcp", address))
	return connection{socket, bufio.NewReader(socket)}
}

// Returns the first line of the reply. An error means that the connection is unusable.
func (c connection) ask(words ...string) (string, error) {
	command := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, word := range words {
		command = fmt.Appendf(command, "$%d\r\n%s\r\n", len(word), word)
	}
	c.socket.SetDeadline(time.Now().Add(timeout))
	if _, err := c.socket.Write(command); err != nil {
		return "", err
	}
	line, err := c.reader.ReadString('\n')
	line = strings.TrimSpace(line)
	if err == nil && line[0] == '$' && line != "$-1" {
		_, err = c.reader.Discard(must(strconv.Atoi(line[1:])) + 2)
	}
	return line, err
}

func redisSender(addresses []string, connections int) sender {
	pool := make(chan connection, connections)
	for i := range connections {
		pool <- dial(addresses[i%len(addresses)])
	}
	return func(key, value string) error {
		c := <-pool
		defer func() { pool <- c }()
		words := []string{"GET", key}
		if value != "" {
			words = []string{"SET", key, value}
		}
		line, err := c.ask(words...)
		switch {
		case err != nil:
			c.socket.Close()
			c = dial(c.socket.RemoteAddr().String())
			return errors.New("the connection broke or timed out")
		case line[0] == '-':
			return errors.New(line[1:])
		case line == "$-1":
			return errNoValue
		}
		return nil
	}
}

func etcdSender(addresses []string) sender {
	client := must(etcd.New(etcd.Config{Endpoints: addresses}))
	return func(key, value string) error {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		if value != "" {
			_, err := client.Put(ctx, key, value)
			return err
		}
		response, err := client.Get(ctx, key)
		if err == nil && len(response.Kvs) == 0 {
			return errNoValue
		}
		return err
	}
}

// Uses each connection once, so that its setup is not measured.
func connect(p plan) sender {
	connections := callers
	if p.PerSecond > 0 {
		connections = openLoopConnections
	}
	var send sender
	if p.Protocol == "etcd" {
		send = etcdSender(p.Addresses)
	} else {
		send = redisSender(p.Addresses, connections)
	}
	var group sync.WaitGroup
	for range connections {
		group.Go(func() { send("absent", "") })
	}
	group.Wait()
	return send
}

// Requests arrive as a Poisson process, and none waits for another.
func openLoop(p plan, start time.Time, call func(number int, due time.Time)) {
	var group sync.WaitGroup
	for atS := 0.0; atS < p.Seconds; atS += rand.ExpFloat64() / p.PerSecond {
		due := start.Add(time.Duration(atS * float64(time.Second)))
		time.Sleep(time.Until(due))
		group.Go(func() { call(rand.Intn(p.Keys), due) })
	}
	group.Wait()
}

func closedLoop(p plan, start time.Time, call func(number int, due time.Time)) {
	var taken atomic.Int64
	next := func() (number int, ok bool) {
		if p.Seconds > 0 {
			return rand.Intn(p.Keys), time.Since(start).Seconds() < p.Seconds
		}
		number = int(taken.Add(1)) - 1
		return number, number < p.Keys
	}
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for number, ok := next(); ok; number, ok = next() {
				call(number, time.Now())
			}
		})
	}
	group.Wait()
}

func main() {
	var p plan
	if err := json.Unmarshal([]byte(os.Args[1]), &p); err != nil {
		panic(err)
	}
	if p.Transfers != nil {
		runTransfers(p)
		return
	}
	noise := make([]byte, 1<<22)
	must(crypto.Read(noise))
	values := string(noise)
	send := connect(p)

	var mutex sync.Mutex
	var requests []request
	failures := map[string]int{}
	start := time.Now()
	call := func(number int, due time.Time) {
		value := ""
		if rand.Float64() < p.WriteShare {
			value = values[rand.Intn(len(values)-valueBytes):][:valueBytes]
		}
		scrambled := uint32(number) * 2654435761
		err := send("user:"+strconv.FormatUint(uint64(scrambled), 36), value)
		ms := float64(time.Since(due).Microseconds()) / 1000
		mutex.Lock()
		defer mutex.Unlock()
		requests = append(requests, request{float64(due.Sub(start).Milliseconds()) / 1000, ms, value != ""})
		if err != nil {
			failures[err.Error()]++
		}
	}
	if p.PerSecond > 0 {
		openLoop(p, start, call)
	} else {
		closedLoop(p, start, call)
	}
	report(start, requests, failures)
}

func report(start time.Time, requests []request, failures map[string]int) {
	seconds := time.Since(start).Seconds()
	sort.Slice(requests, func(a, b int) bool { return requests[a].Ms < requests[b].Ms })
	latencyMs := map[string]float64{}
	for name, share := range map[string]float64{"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99.9": 0.999, "max": 1} {
		latencyMs[name] = requests[int(share*float64(len(requests)-1))].Ms
	}
	slowest := requests[max(0, len(requests)-slowestCount):]
	sort.Slice(slowest, func(a, b int) bool { return slowest[a].DueAtS < slowest[b].DueAtS })
	must(os.Stdout.Write(must(json.Marshal(map[string]any{
		"startedAt": start.UTC(),
		"seconds":   seconds,
		"requests":  len(requests),
		"errors":    failures,
		"latencyMs": latencyMs,
		"slowest":   slowest,
	}))))
}
