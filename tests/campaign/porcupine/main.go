// This program lets Porcupine decide whether a history is linearizable. It supplies only the meaning of Redis commands
// on one key (commands.go), and of transactions on a group of keys (transactions.go). porcupine.ts runs it, and
// describes the history.
//
// Arguments: the time limit for each key, such as 30s, and a directory for pictures. The standard input is the history
// as one JSON array for each key. The standard output is one JSON object with the verdict for each key.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/anishathalye/porcupine"
)

// Only this many wrong keys get a picture, because a picture can have megabytes.
const maxPictures = 3

type call struct {
	Client   int
	Key      string
	Command  string
	Argument string
	StartUs  int64
	EndUs    int64
	// The reply is nil if the call is in doubt.
	Reply *string
	// Whether a node has reported the doubt. Otherwise the client got no answer.
	IsReported bool
	IsRead     bool
}

type fencedState struct {
	value state
	// A group of keys has this state instead of a value.
	keys group
	// The latest start of an acknowledged write. A call that was reported as in doubt before then has no effect any more.
	lastWriteUs int64
}

var model = porcupine.Model{
	Init: func() any { return fencedState{} },
	Step: func(before, input, _ any) (bool, any) {
		c, s := input.(call), before.(fencedState)
		if c.Command == "transaction" {
			reply, next := transact(s.keys, c.Argument)
			return c.Reply == nil || *c.Reply == reply, fencedState{keys: next}
		}
		if c.IsReported && c.EndUs < s.lastWriteUs {
			return true, s
		}
		if c.Reply != nil && !c.IsRead && c.StartUs > s.lastWriteUs {
			s.lastWriteUs = c.StartUs
		}
		reply, next := execute(s.value, c.Command, c.Argument)
		return c.Reply == nil || *c.Reply == reply, fencedState{value: next, lastWriteUs: s.lastWriteUs}
	},
	DescribeOperation: func(input, _ any) string {
		c, reply := input.(call), "?"
		if c.Reply != nil {
			reply = *c.Reply
		}
		return fmt.Sprintf("%s %s -> %s", c.Command, c.Argument, reply)
	},
}

// byKey splits a history. A call in doubt ends after all other calls, so it may take effect at any time after its
// start. If it takes effect last, nobody sees it: that stands for "never".
func byKey(calls []call) map[string][]porcupine.Operation {
	var lastUs int64
	lanes := 0
	for _, c := range calls {
		if c.EndUs > lastUs {
			lastUs = c.EndUs
		}
		if c.Client >= lanes {
			lanes = c.Client + 1
		}
	}
	keys := map[string][]porcupine.Operation{}
	doubts := map[string]int{}
	for _, c := range calls {
		operation := porcupine.Operation{ClientId: c.Client, Input: c, Call: c.StartUs, Return: c.EndUs}
		if c.Reply == nil {
			// The call gets a row of its own in the picture, because it would cover its client's later calls.
			operation.ClientId, operation.Return = lanes+doubts[c.Key], lastUs+1
			doubts[c.Key]++
		}
		keys[c.Key] = append(keys[c.Key], operation)
	}
	return keys
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("expected two arguments: the time limit for each key, and a directory for pictures")
	}
	limit, err := time.ParseDuration(os.Args[1])
	check(err)
	var calls []call
	for decoder := json.NewDecoder(os.Stdin); decoder.More(); {
		var part []call
		check(decoder.Decode(&part))
		calls = append(calls, part...)
	}
	verdicts := map[string]porcupine.CheckResult{}
	pictures := 0
	for key, operations := range byKey(calls) {
		verdicts[key] = porcupine.CheckOperationsTimeout(model, operations, limit)
		if verdicts[key] == porcupine.Illegal && pictures < maxPictures {
			pictures++
			_, info := porcupine.CheckOperationsVerbose(model, operations, limit)
			check(os.MkdirAll(os.Args[2], 0o755))
			check(porcupine.VisualizePath(model, info, filepath.Join(os.Args[2], key+".html")))
		}
	}
	check(json.NewEncoder(os.Stdout).Encode(verdicts))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
