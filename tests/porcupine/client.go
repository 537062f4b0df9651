package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sys/unix"
)

// replyTimeout must exceed the nodes' request-timeout, so that a running node gives its own error first.
var replyTimeout = 2 * time.Second

var ctx = context.Background()

// A client sends one request at a time to one node, and reports each as an operation.
type client struct {
	id         int
	node       string
	report     func(operation)
	redis      *redis.Client
	valueCount int
}

// connect returns false if the node does not answer. A client sends nothing to such a node,
// because each of its writes would stay open.
func (c *client) connect() bool {
	if c.redis == nil {
		c.redis = redis.NewClient(&redis.Options{
			Addr:        c.node,
			ReadTimeout: replyTimeout,
			// A repeated write could take effect twice.
			MaxRetries:    -1,
			DialerRetries: 1,
		})
		if c.redis.Ping(ctx).Err() != nil {
			c.disconnect()
		}
	}
	return c.redis != nil
}

func (c *client) disconnect() {
	c.redis.Close()
	c.redis = nil
}

// perform fills in the operation's template, and sends it.
func (c *client) perform(op operation) outcome {
	op.Client, op.Node, op.Request = c.id, c.node, op.Template
	for _, key := range []string{"a", "b", "c"} {
		op.Request = strings.ReplaceAll(op.Request, "$"+key, fmt.Sprint(op.Workload, op.History, key))
	}
	for strings.Contains(op.Request, "$v") {
		c.valueCount++
		op.Request = strings.Replace(op.Request, "$v", fmt.Sprint(c.id, ".", c.valueCount), 1)
	}

	var err error
	if strings.HasPrefix(op.Request, "WATCH ") {
		err = c.sendWatched(op)
	} else {
		_, err = c.send(c.redis, op)
	}
	if isConnectionLost(err) {
		c.disconnect()
	}
	return outcomeOf(err)
}

// sendWatched watches keys, reads them, and sends the transaction. The read is an operation too.
func (c *client) sendWatched(op operation) error {
	watch, _, _ := strings.Cut(op.Request, "; ")
	keys := strings.Fields(watch)[1:]
	read := op
	read.Template, read.Request, read.IsWrite = "MGET after WATCH", "MGET "+strings.Join(keys, " "), false
	return c.redis.Watch(ctx, func(watching *redis.Tx) error {
		if err := watching.Watch(ctx, keys...).Err(); err != nil {
			read.Call, read.Return, read.Outcome, read.Error = now(), now(), outcomeOf(err), err.Error()
			c.report(read)
			return err
		}
		replies, err := c.send(watching, read)
		if err == nil {
			op.Watched = replies[0]
			_, err = c.send(watching, op)
		}
		return err
	})
}

// send times a request, and reports it.
func (c *client) send(connection redis.Cmdable, op operation) ([]string, error) {
	op.Call = now()
	commands := execute(connection, op.Request)
	op.Return = now()

	var err error
	for _, command := range commands {
		if err = command.Err(); err != nil && !errors.Is(err, redis.Nil) {
			op.Replies, op.Error = nil, err.Error()
			break
		}
		op.Replies, err = append(op.Replies, fmt.Sprint(command.Val())), nil
	}
	op.Outcome = outcomeOf(err)
	c.report(op)
	return op.Replies, err
}

// execute returns the request's commands, each with its reply or its error.
func execute(connection redis.Cmdable, request string) []*redis.Cmd {
	if words := strings.Fields(request); strings.HasPrefix(words[0], "EVAL") {
		run := scripts[words[1]].Run
		if words[0] == "EVAL_RO" {
			run = scripts[words[1]].RunRO
		}
		keyCount, _ := strconv.Atoi(words[2])
		return []*redis.Cmd{run(ctx, connection, words[3:3+keyCount], arguments(words[3+keyCount:])...)}
	}

	pipeline := connection.Pipeline()
	if _, body, isTransaction := strings.Cut(request, "MULTI; "); isTransaction {
		pipeline, request = connection.TxPipeline(), strings.TrimSuffix(body, "; EXEC")
	}
	var commands []*redis.Cmd
	for command := range strings.SplitSeq(request, "; ") {
		commands = append(commands, pipeline.Do(ctx, arguments(strings.Fields(command))...))
	}
	// Each command keeps its own error.
	pipeline.Exec(ctx)
	return commands
}

func arguments(words []string) []any {
	var list []any
	for _, word := range words {
		list = append(list, word)
	}
	return list
}

// now reads the clock that also times the faults.
func now() int64 {
	var time unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &time); err != nil {
		panic(err)
	}
	return time.Nano()
}
