package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"

	"github.com/redis/go-redis/v9"
)

// An operation is one request of a client, with its result. It is one line of the history's file.
type operation struct {
	Workload string
	// History numbers the workload's sets of keys. Porcupine checks each set by itself.
	History int
	Client  int
	Node    string
	// Template is the workload's entry, and Request is that entry with its keys and values.
	Template, Request string
	IsWrite           bool
	// Watched is the reply to the client's MGET of the watched keys.
	Watched string `json:",omitempty"`
	// Call and Return are nanoseconds of the machine's monotonic clock.
	Call, Return int64
	Outcome      outcome
	Replies      []string `json:",omitempty"`
	Error        string   `json:",omitempty"`
}

func (op operation) String() string {
	result := fmt.Sprint(op.Replies)
	if op.Outcome != done {
		result = op.Error
	}
	if op.Watched != "" {
		result += ", having read " + op.Watched
	}
	return fmt.Sprintf("%s at %s -> %s", op.Request, op.Node, result)
}

// hasFinalError returns true for an open operation that cannot follow a write which is called after its return.
func (op operation) hasFinalError() bool {
	return uncertainError.MatchString(op.Error) && !strings.HasSuffix(op.Error, "even after later writes")
}

type outcome string

const (
	// The operation took effect once, between its call and its return.
	done outcome = "done"
	// These three must never take effect: the node has said so, WATCH has found a conflict, or the
	// client had no connection.
	refused outcome = "refused"
	aborted outcome = "aborted"
	unsent  outcome = "unsent"
	// The operation may take effect once, at any time after its call. But see hasFinalError.
	open outcome = "open"
	// No fault explains the error, so the run fails.
	unexpected outcome = "unexpected"
)

// These errors follow docs/reference/errors.md. A test compares them with that page.
var (
	uncertainError = regexp.MustCompile(`^UNCERTAIN `)
	noEffectError  = regexp.MustCompile(
		`^(NOQUORUM|LOADING|CLUSTERDOWN|TRYAGAIN|EXECABORT) |cannot borrow the command's keys`)
)

func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return done
	case isUnsent(err):
		return unsent
	case isConnectionLost(err), uncertainError.MatchString(err.Error()):
		return open
	case errors.Is(err, redis.TxFailedErr):
		return aborted
	case noEffectError.MatchString(err.Error()):
		return refused
	}
	return unexpected
}

func isUnsent(err error) bool {
	failure, ok := errors.AsType[*net.OpError](err)
	return ok && failure.Op == "dial"
}

// isConnectionLost returns true for a timeout or a broken connection.
func isConnectionLost(err error) bool {
	_, isOfNetwork := errors.AsType[net.Error](err)
	return isOfNetwork || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}
