// This file says what a transaction means on a single copy of a group of keys. linearizable_transactions.ts and
// linearizable_redis_transactions.ts have what clients send.
package main

import (
	"strconv"
	"strings"
)

// The values of the keys in a group. An empty text is an absent key.
type group [3]string

// transact returns the reply to a transaction, and the next state. The transaction has one word for each step: the
// number of a key, an operator, and a value. All checks come before all writes.
//
//	0?5 checks that key 0 has the value 5, and 0? that it is absent
//	0=5 sets it, and 0= deletes it
//	0+5 increments it, and replies with the sum
//	0>  replies with its value
//	0#  counts it if it exists; the reply ends with that count
//	0~1 moves its value to key 1, and replies "moved", or "absent" if it has none
func transact(before group, steps string) (string, group) {
	after := before
	var replies []string
	existing := 0
	for _, step := range strings.Fields(steps) {
		value, operand := &after[step[0]-'0'], step[2:]
		switch step[1] {
		case '?':
			if *value != operand {
				return "refused", before
			}
		case '=':
			*value = operand
		case '+':
			*value = strconv.Itoa(number(*value) + number(operand))
			replies = append(replies, *value)
		case '>':
			replies = append(replies, orNil(*value))
		case '#':
			if *value != "" {
				existing++
			}
		case '~':
			moved := *value
			if moved == "" {
				replies = append(replies, "absent")
			} else {
				*value = ""
				after[number(operand)] = moved
				replies = append(replies, "moved")
			}
		}
	}
	if strings.Contains(steps, "#") {
		replies = append(replies, strconv.Itoa(existing))
	}
	return strings.Join(replies, ","), after
}

func number(text string) int {
	if text == "" {
		return 0
	}
	parsed, err := strconv.Atoi(text)
	check(err)
	return parsed
}
