package main

import (
	"context"
	"math/rand"
	"strconv"
	"sync"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
)

// Each client moves money between two accounts in a closed loop. ../../transactions.ts does the same with denamo.
type transferPlan struct {
	Clients int
	// Whether account 0 is the target of every transfer.
	IsHot bool
}

// Reads both accounts in one Txn, and writes them in another if they are unchanged. A failed comparison returns the
// new balances, so a retry needs no further read.
func transfer(client *etcd.Client, from, to int) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	keys := []string{"account:" + strconv.Itoa(from), "account:" + strconv.Itoa(to)}
	reads := []etcd.Op{etcd.OpGet(keys[0]), etcd.OpGet(keys[1])}
	response, err := client.Txn(ctx).Then(reads...).Commit()
	for err == nil {
		var checks []etcd.Cmp
		var writes []etcd.Op
		for at, amount := range []int{-1, 1} {
			balance, revision := 0, int64(0)
			for _, found := range response.Responses[at].GetResponseRange().Kvs {
				balance, revision = must(strconv.Atoi(string(found.Value))), found.ModRevision
			}
			checks = append(checks, etcd.Compare(etcd.ModRevision(keys[at]), "=", revision))
			writes = append(writes, etcd.OpPut(keys[at], strconv.Itoa(balance+amount)))
		}
		response, err = client.Txn(ctx).If(checks...).Then(writes...).Else(reads...).Commit()
		if err == nil && response.Succeeded {
			return nil
		}
	}
	return err
}

func runTransfers(p plan) {
	client := must(etcd.New(etcd.Config{Endpoints: p.Addresses}))
	must(client.Get(context.Background(), "absent"))
	var mutex sync.Mutex
	var requests []request
	failures := map[string]int{}
	start := time.Now()
	var group sync.WaitGroup
	for range p.Transfers.Clients {
		group.Go(func() {
			for time.Since(start).Seconds() < p.Seconds {
				to := rand.Intn(p.Keys)
				if p.Transfers.IsHot {
					to = 0
				}
				began := time.Now()
				err := transfer(client, (to+1+rand.Intn(p.Keys-1))%p.Keys, to)
				ms := float64(time.Since(began).Microseconds()) / 1000
				mutex.Lock()
				requests = append(requests, request{began.Sub(start).Seconds(), ms, true})
				if err != nil {
					failures[err.Error()]++
				}
				mutex.Unlock()
			}
		})
	}
	group.Wait()
	report(start, requests, failures)
}
