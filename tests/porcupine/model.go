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
	Init: func() any { return store{} },
	Step: func(state, input, _ any) (bool, any) { return step(state.(store), input.(operation)) },
	Equal: func(one, other any) bool {
		return maps.EqualFunc(one.(store), other.(store), slices.Equal)
	},
	Hash:              func(state any) uint64 { return maphash.String(hashSeed, fmt.Sprint(state)) },
	DescribeOperation: func(input, _ any) string { return input.(operation).String() },
}

var hashSeed = maphash.MakeSeed()

// step returns true if the operation can happen in this state, and the state after it.
func step(before store, op operation) (bool, store) {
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
