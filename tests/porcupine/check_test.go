package main

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/anishathalye/porcupine"
	"github.com/redis/go-redis/v9"
)

// did returns an operation that has succeeded, and failed one that has not.
func did(request string, replies ...string) operation {
	return operation{Request: request, Outcome: done, Replies: replies}
}

func failed(request string, outcome outcome) operation {
	return operation{Request: request, Outcome: outcome, IsWrite: true}
}

// uncertain returns a write that a node has answered with UNCERTAIN.
func uncertain(request string) operation {
	op := failed(request, open)
	op.Error = "UNCERTAIN the leader did not confirm"
	return op
}

func havingRead(watched string, op operation) operation {
	op.Watched = watched
	return op
}

// resultOf checks a history in which each operation returns before the next begins.
func resultOf(operations ...operation) porcupine.CheckResult {
	for index := range operations {
		operations[index].Call, operations[index].Return = int64(2*index), int64(2*index+1)
	}
	result, _ := check(operations)
	return result
}

// Each history must pass with its right ending, and fail with its wrong one.
func TestWrongHistoriesFail(t *testing.T) {
	const transaction = "MULTI; SET a 1; SET b 1; EXEC"
	const watching = "WATCH a; MULTI; SET b 1; EXEC"
	for name, test := range map[string]struct {
		start        []operation
		right, wrong operation
	}{
		"a stale read": {
			[]operation{did("SET a 1", "OK"), did("SET a 2", "OK")},
			did("GET a", "2"), did("GET a", "1")},
		"a lost write": {
			[]operation{did("SET a 1", "OK"), did("GET a", "1")},
			did("GET a", "1"), did("GET a", "<nil>")},
		"a doubled push": {
			[]operation{did("RPUSH a x", "1")},
			did("LRANGE a 0 -1", "[x]"), did("LRANGE a 0 -1", "[x x]")},
		"a doubled open push": {
			[]operation{failed("RPUSH a x", open)},
			did("LRANGE a 0 -1", "[x]"), did("LRANGE a 0 -1", "[x x]")},
		"an element that is popped twice": {
			[]operation{did("RPUSH a x", "1"), did("LMOVE a b LEFT RIGHT", "x"), did("LPOP b", "x")},
			did("LPOP b", "<nil>"), did("LPOP b", "x")},
		"a refused write with an effect": {
			[]operation{failed("SET a 1", refused)},
			did("GET a", "<nil>"), did("GET a", "1")},
		"an open write that comes late, and goes again": {
			[]operation{failed("SET a 1", open), did("GET a", "<nil>"), did("GET a", "1")},
			did("GET a", "1"), did("GET a", "<nil>")},
		"an UNCERTAIN write that overwrites a newer value": {
			[]operation{uncertain("SET a 1"), did("SET a 2", "OK")},
			did("GET a", "2"), did("GET a", "1")},
		"an UNCERTAIN pop that takes a later job": {
			[]operation{uncertain("LPOP a"), did("RPUSH a x", "1")},
			did("LRANGE a 0 -1", "[x]"), did("LRANGE a 0 -1", "[]")},
		"an UNCERTAIN transaction that comes back": {
			[]operation{uncertain(transaction), did("SET b 2", "OK")},
			did("MGET a b", "[1 2]"), did("MGET a b", "[1 1]")},
		"half a transaction": {
			[]operation{did(transaction, "OK", "OK")},
			did("MGET a b", "[1 1]"), did("MGET a b", "[1 <nil>]")},
		"half an open transaction": {
			[]operation{failed(transaction, open)},
			did("MGET a b", "[<nil> <nil>]"), did("MGET a b", "[1 <nil>]")},
		"half an open script": {
			[]operation{failed("EVAL enqueue 2 a b x", open)},
			did("EVAL_RO inspect 3 a b c", "[1 [x#1] <nil>]"),
			did("EVAL_RO inspect 3 a b c", "[1 [] <nil>]")},
		"a script that misses its undeclared key": {
			[]operation{did("RPUSH b x", "1"), did("SET c w", "OK")},
			did("EVAL dequeue 1 b c", "[x w]"), did("EVAL dequeue 1 b c", "[x <nil>]")},
		"an ignored WATCH": {
			[]operation{did("SET a 1", "OK"), did("MGET a", "[1]"), did("SET a 2", "OK")},
			havingRead("[1]", failed(watching, aborted)), havingRead("[1]", did(watching, "OK"))},
		"an ignored WATCH of an open transaction": {
			[]operation{did("SET a 2", "OK"), havingRead("[1]", failed(watching, open))},
			did("GET b", "<nil>"), did("GET b", "1")},
	} {
		if result := resultOf(append(test.start, test.right)...); result != porcupine.Ok {
			t.Errorf("%s: the right ending is %s", name, result)
		}
		if result := resultOf(append(test.start, test.wrong)...); result != porcupine.Illegal {
			t.Errorf("%s: the wrong ending is %s", name, result)
		}
	}
}

func TestOnlyALaterWriteOfItsKeyEndsAnUncertainWrite(t *testing.T) {
	unpromised := uncertain("SET a 1")
	unpromised.Error = "UNCERTAIN the command may take effect, even after later writes"
	for name, history := range map[string][]operation{
		"no reply":    {failed("SET a 1", open), did("SET a 2", "OK")},
		"no promise":  {unpromised, did("SET a 2", "OK")},
		"a read":      {uncertain("SET a 1"), did("GET a", "<nil>")},
		"another key": {uncertain("SET a 1"), did("SET b 2", "OK"), did("GET a", "<nil>")},
	} {
		if result := resultOf(append(history, did("GET a", "1"))...); result != porcupine.Ok {
			t.Errorf("%s: %s", name, result)
		}
	}
	old, newer, read := uncertain("SET a 1"), did("SET a 2", "OK"), did("GET a", "1")
	old.Call, newer.Call, old.Return, newer.Return, read.Call, read.Return = 1, 2, 3, 4, 5, 6
	if result, _ := check([]operation{old, newer, read}); result != porcupine.Ok {
		t.Errorf("a write before the reply: %s", result)
	}
}

func TestOverlappingOperationsHaveNoOrder(t *testing.T) {
	write, read := did("SET a 1", "OK"), did("GET a", "<nil>")
	write.Call, read.Call, read.Return, write.Return = 1, 2, 3, 4
	if result, _ := check([]operation{write, read}); result != porcupine.Ok {
		t.Error(result)
	}
}

func TestAnIllegalHistoryIsDrawn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "history.jsonl")
	lines := `{"Workload": "w", "History": 0, "Request": "GET a", "Outcome": "done", "Replies": ["<nil>"]}
		{"Workload": "w", "History": 1, "Request": "GET b", "Outcome": "done", "Replies": ["1"]}`
	if err := os.WriteFile(path, []byte(lines), 0o644); err != nil {
		t.Fatal(err)
	}
	counts, err := checkFile(path)
	if err != nil || counts["w"][porcupine.Ok] != 1 || counts["w"][porcupine.Illegal] != 1 {
		t.Fatal(counts, err)
	}
	if _, err := os.Stat(filepath.Join(filepath.Dir(path), "history-w-1.html")); err != nil {
		t.Error(err)
	}
}

func TestOutcomesOfErrors(t *testing.T) {
	for err, expected := range map[error]outcome{
		io.EOF:                                 open,
		os.ErrDeadlineExceeded:                 open,
		&net.OpError{Op: "write", Err: io.EOF}: open,
		&net.OpError{Op: "dial", Err: io.EOF}:  unsent,
		redis.TxFailedErr:                      aborted,
		errors.New("UNCERTAIN no answer"):      open,
		errors.New("NOQUORUM no leader"):       refused,
		errors.New("ERR syntax error"):         unexpected,
	} {
		if actual := outcomeOf(err); actual != expected {
			t.Errorf("%v is %s, not %s", err, actual, expected)
		}
	}
}

func TestOutcomesFollowTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/errors.md")
	if err != nil {
		t.Fatal(err)
	}
	sections := map[string]outcome{"The outcome is unknown": open, "The command had no effect": refused}
	row := regexp.MustCompile("(?m)^\\| (?:any other )?`([^`]+)`")
	seen := map[outcome]bool{}
	for section := range strings.SplitSeq(string(page), "\n## ") {
		title, _, _ := strings.Cut(section, "\n")
		for _, match := range row.FindAllStringSubmatch(section, -1) {
			actual := outcomeOf(errors.New(match[1] + " …"))
			seen[actual] = true
			if actual != sections[title] && (actual != unexpected || sections[title] == open) {
				t.Errorf("%s is %s, but stands under %q", match[1], actual, title)
			}
		}
	}
	if !seen[open] || !seen[refused] {
		t.Error("the page's tables were not found")
	}
}
