package main

import (
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"
)

// model is one Redis that runs one operation at a time.
var model = porcupine.Model{
	Init: func() any { return state{store{}, map[string]int64{}} },
	Step: func(before, input, _ any) (bool, any) { return before.(state).step(input.(operation)) },
	Equal: func(one, other any) bool {
		a, b := one.(state), other.(state)
		return maps.EqualFunc(a.store, b.store, slices.Equal) && maps.Equal(a.calls, b.calls)
	},
	Hash:              func(it any) uint64 { return maphash.String(hashSeed, fmt.Sprint(it)) },
	DescribeOperation: func(input, _ any) string { return input.(operation).String() },
	DescribeState:     func(it any) string { return fmt.Sprint(it.(state).store) },
}

var hashSeed = maphash.MakeSeed()

type state struct {
	store store
	// calls has the latest call of the answered writes that have changed each key.
	calls map[string]int64
}

// step runs an operation. A write that got UNCERTAIN does nothing if it would change a key after a
// write that was called after that reply. So a history in which it does has no legal order.
func (before state) step(op operation) (bool, state) {
	isLegal, keys := before.store.step(op)
	after := state{keys, maps.Clone(before.calls)}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(keys)), maps.Keys(before.store)) {
		switch {
		case slices.Equal(before.store[key], keys[key]):
		case op.Outcome == done:
			after.calls[key] = max(after.calls[key], op.Call)
		case op.hasFinalError() && before.calls[key] > op.Return:
			return true, before
		}
	}
	return isLegal, after
}

// step returns true if the operation can happen with these keys, and the keys after it.
func (before store) step(op operation) (bool, store) {
	after := maps.Clone(before)
	var replies []string
	for command := range strings.SplitSeq(op.Request, "; ") {
		switch words := strings.Fields(command); words[0] {
		case "MULTI", "EXEC":
		case "WATCH":
			// A transaction must not run if a watched key differs from the client's read.
			if fmt.Sprint(after.run("MGET", words[1:]...)) != op.Watched {
				return op.Outcome == open, before
			}
		default:
			replies = append(replies, fmt.Sprint(after.run(words[0], words[1:]...)))
		}
	}
	return op.Outcome == open || slices.Equal(replies, op.Replies), after
}

// A store maps each key to its elements. A string has one element. States share these slices, so
// a command replaces a slice and never changes it.
type store map[string][]string

// run executes a command, and returns its reply.
func (s store) run(name string, args ...string) any {
	key := args[0]
	switch name {
	case "GET":
		if len(s[key]) == 0 {
			return nil
		}
		return s[key][0]
	case "MGET":
		var values []any
		for _, key := range args {
			values = append(values, s.run("GET", key))
		}
		return values
	case "SET", "MSET":
		for pair := range slices.Chunk(args, 2) {
			s[pair[0]] = pair[1:]
		}
		return "OK"
	case "GETSET":
		old := s.run("GET", key)
		s[key] = args[1:]
		return old
	case "INCR":
		count := 0
		if old, ok := s.run("GET", key).(string); ok {
			count, _ = strconv.Atoi(old)
		}
		s[key] = []string{strconv.Itoa(count + 1)}
		return count + 1
	case "LRANGE":
		return s[key]
	case "RPUSH":
		s[key] = slices.Concat(s[key], args[1:])
		return len(s[key])
	case "LPOP", "GETDEL":
		first := s.run("GET", key)
		if len(s[key]) > 1 {
			s[key] = s[key][1:]
		} else {
			delete(s, key)
		}
		return first
	case "LMOVE":
		element := s.run("LPOP", key)
		if element != nil {
			s.run("RPUSH", args[1], element.(string))
		}
		return element
	case "EVAL", "EVAL_RO":
		return s.runScript(args[0], args[2:])
	}
	panic("the model lacks the command " + name)
}

// runScript takes the script's keys and arguments as one list.
func (s store) runScript(name string, args []string) any {
	switch name {
	case "enqueue":
		ticket := s.run("INCR", args[0])
		return s.run("RPUSH", args[1], fmt.Sprint(args[2], "#", ticket))
	case "dequeue":
		job := s.run("LPOP", args[0])
		if job == nil {
			return nil
		}
		return []any{job, s.run("GETSET", args[1], job.(string))}
	case "inspect":
		return []any{s.run("GET", args[0]), s.run("LRANGE", args[1]), s.run("GET", args[2])}
	}
	panic("the model lacks the script " + name)
}
