// This file says what the commands mean on a single copy of a key. linearizable_commands.ts has what clients send.
package main

import (
	"math"
	"sort"
	"strconv"
	"strings"
)

// The state of a key. The zero value is an absent key. No command writes an empty value.
type state struct {
	// kind is "string", "hash", "zset" or "list".
	kind string
	// text is the string, or the members or elements with commas between them.
	text string
	// f and g are the only fields of a hash.
	f, g string
}

const wrongType = "WRONGTYPE"

// The kind of key that each command needs. The other commands take any key.
var kinds = map[string]string{
	"GET": "string", "GETSET": "string", "APPEND": "string", "INCR": "string",
	"HSET": "hash", "HSETNX": "hash", "HDEL": "hash", "HMGET": "hash", "EVAL swap": "hash",
	"ZADD": "zset", "ZPOPMIN": "zset", "ZRANGE": "zset", "EVAL limit": "zset",
	"RPUSH": "list", "LPOP": "list", "LRANGE": "list",
}

// execute returns the reply of Redis to a command, and the next state. A reply has commas between its parts.
func execute(key state, command, value string) (string, state) {
	if names := strings.Fields(command); names[0] == "MULTI" {
		replies := make([]string, len(names)-1)
		for at, name := range names[1:] {
			replies[at], key = execute(key, name, value)
		}
		return strings.Join(replies, ","), key
	}
	if kind := kinds[command]; kind != "" {
		if key.kind != "" && key.kind != kind {
			return wrongType, key
		}
		key.kind = kind
	}
	reply := key.apply(command, value)
	if key.text+key.f+key.g == "" {
		key.kind = ""
	}
	return reply, key
}

// apply runs a command on a key of the right kind.
func (key *state) apply(command, value string) string {
	old := *key
	items := strings.FieldsFunc(key.text, func(r rune) bool { return r == ',' })
	switch command {
	case "GET":
		return orNil(key.text)
	case "SET", "SET NX":
		if command == "SET NX" && key.kind != "" {
			return "nil"
		}
		*key = state{kind: "string", text: value}
		return "OK"
	case "GETSET":
		key.text = value
		return orNil(old.text)
	case "DEL":
		*key = state{}
		return count(old.kind != "")
	case "APPEND":
		key.text += value
		return strconv.Itoa(len(key.text))
	case "INCR":
		number, err := strconv.ParseInt("0"+key.text, 10, 64)
		if err != nil || number == math.MaxInt64 {
			return "no integer"
		}
		key.text = strconv.FormatInt(number+1, 10)
		return key.text
	case "HSET":
		key.f = value
		return count(old.f == "")
	case "HSETNX":
		if key.g == "" {
			key.g = value
		}
		return count(old.g == "")
	case "HDEL":
		key.g = ""
		return count(old.g != "")
	case "HMGET":
		return orNil(key.f) + "," + orNil(key.g)
	case "EVAL swap":
		key.f = value
		return orNil(old.f)
	case "ZADD", "EVAL limit":
		if command == "EVAL limit" && len(items) >= 2 {
			return "0"
		}
		// Each member is new, and is its own score.
		items = append(items, value)
		sort.Slice(items, func(a, b int) bool { return score(items[a]) < score(items[b]) })
		key.text = strings.Join(items, ",")
		return "1"
	case "ZPOPMIN":
		if len(items) == 0 {
			return ""
		}
		key.text = strings.Join(items[1:], ",")
		return items[0] + "," + items[0]
	case "RPUSH":
		key.text = strings.Join(append(items, value), ",")
		return strconv.Itoa(len(items) + 1)
	case "LPOP":
		if len(items) == 0 {
			return "nil"
		}
		key.text = strings.Join(items[1:], ",")
		return items[0]
	case "ZRANGE", "LRANGE":
		return key.text
	}
	panic("unknown command: " + command)
}

func orNil(text string) string {
	if text == "" {
		return "nil"
	}
	return text
}

func count(isCounted bool) string {
	if isCounted {
		return "1"
	}
	return "0"
}

func score(member string) int {
	number, err := strconv.Atoi(member)
	check(err)
	return number
}
