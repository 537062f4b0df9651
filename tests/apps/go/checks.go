package main

import (
	"context"
	"fmt"
	"os"
	"time"
)

// The probes that look for silent faults, apart from any library. ../README.md describes them.

const (
	// longWait is longer than the time in which a stopping node closes its connections.
	longWait       = 4 * time.Second
	pipelineLength = 40
)

var runsProbes = os.Getenv("PROBES") != ""

// repeat runs a probe in the background, with the numbers of its rounds.
func repeat(name string, round func(ctx context.Context, number int64) error) {
	report("probe", "%s", name)
	go func() {
		for number := int64(1); ; number++ {
			if err := round(context.Background(), number); err != nil {
				report("failed", "%s: %v", name, err)
			} else {
				report("passed", "%s", name)
			}
			time.Sleep(400 * time.Millisecond)
		}
	}()
}

func eventually(fault string, isDone func() (bool, error)) error {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		if done, err := isDone(); done || err != nil {
			return err
		}
	}
	report("wrong", "%s", fault)
	return nil
}

func probeSubscriber(publish func(ctx context.Context, number int64) error, heard func() int64) {
	repeat("subscriber", func(ctx context.Context, number int64) error {
		return eventually("the subscriber is deaf", func() (bool, error) {
			return heard() >= number, publish(ctx, number)
		})
	})
}

// probePipeline takes a function that sends one pipeline of INCRs, and returns its last reply.
// The long key makes the pipeline leave in several writes.
func probePipeline(increment func(ctx context.Context, key string) (int64, error)) {
	repeat("pipeline", func(ctx context.Context, number int64) error {
		total, err := increment(ctx, key(fmt.Sprintf("pipeline:%01000d", number)))
		if err == nil && total != pipelineLength {
			report("doubled", "a pipeline of %d counted to %d", pipelineLength, total)
		}
		return err
	})
}

// probeWatch takes a function that watches a key, calls interfere, and tries a transaction.
func probeWatch(
	change func(ctx context.Context, key string) error,
	commits func(ctx context.Context, key string, interfere func() error) (bool, error),
) {
	repeat("watch", func(ctx context.Context, _ int64) error {
		hasCommitted, err := commits(ctx, key("watched"), func() error {
			err := change(ctx, key("watched"))
			if err == nil {
				time.Sleep(longWait)
			}
			return err
		})
		if hasCommitted {
			report("wrong", "EXEC ran although the watched key had changed")
		}
		return err
	})
}
