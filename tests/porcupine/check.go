package main

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// checkTimeout is far above the milliseconds that a history needs. Its result is not a pass.
const checkTimeout = time.Minute

// verdicts counts the histories of each workload by Porcupine's result.
type verdicts map[string]map[porcupine.CheckResult]int

// checkFile checks all histories of a file, and draws those that do not pass beside that file.
func checkFile(path string) (verdicts, error) {
	histories, err := readHistories(path)
	if err != nil {
		return nil, err
	}
	counts := verdicts{}
	for name, history := range histories {
		result, details := check(history)
		workload := history[0].Workload
		if counts[workload] == nil {
			counts[workload] = map[porcupine.CheckResult]int{}
		}
		counts[workload][result]++
		if result != porcupine.Ok {
			picture := fmt.Sprintf("%s-%s.html", strings.TrimSuffix(path, ".jsonl"), name)
			if err := porcupine.VisualizePath(model, details, picture); err != nil {
				return nil, err
			}
		}
	}
	return counts, nil
}

func readHistories(path string) (map[string][]operation, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	histories := map[string][]operation{}
	for lines := json.NewDecoder(file); lines.More(); {
		var op operation
		if err := lines.Decode(&op); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		name := fmt.Sprint(op.Workload, "-", op.History)
		histories[name] = append(histories[name], op)
	}
	return histories, nil
}

func check(history []operation) (porcupine.CheckResult, porcupine.LinearizationInfo) {
	var operations []porcupine.Operation
	for _, op := range history {
		entry := porcupine.Operation{ClientId: op.Client, Input: op, Call: op.Call, Return: op.Return}
		switch {
		case op.Outcome == done:
		case op.Outcome == open && op.IsWrite:
			// Porcupine may place it after all other operations, where no client sees its effect.
			entry.Return = math.MaxInt64 - 1
		default:
			// The model never runs it, so any reply that shows its effect is illegal.
			continue
		}
		operations = append(operations, entry)
	}
	return porcupine.CheckOperationsVerbose(model, operations, checkTimeout)
}
