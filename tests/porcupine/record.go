package main

import (
	"encoding/json"
	"log"
	"math/rand/v2"
	"sync"
	"time"
)

// A workload moves to fresh keys when its history reaches one of these limits. They keep the check
// quick, whose time grows with the factorial of the open writes.
const (
	operationsMax = 500
	openWritesMax = 2
)

const retryPause = 200 * time.Millisecond

// A recorder runs the clients, and writes their operations to one file.
type recorder struct {
	// Each workload has one client at each entry of these lists.
	writeNodes, readNodes []string
	seed                  uint64
	// pause is the mean time between a client's requests.
	pause time.Duration

	mutex  sync.Mutex
	file   *json.Encoder
	newest map[string]history
}

type history struct{ number, operationCount, openWriteCount int }

// run records until stop is closed. It then reads the keys of all histories at all nodes, so it
// also finds a write that a much later fault has undone.
func (r *recorder) run(stop <-chan struct{}) {
	var running sync.WaitGroup
	clientCount := 0
	newClient := func(node string) *client {
		clientCount++
		return &client{id: clientCount - 1, node: node, report: r.add}
	}
	for _, workload := range workloads {
		// A reader never waits for a write. So it keeps asking a node that is cut off.
		for _, node := range r.readNodes {
			reader := newClient(node)
			running.Go(func() { r.repeat(reader, workload.name, workload.reads, false, stop) })
		}
		for _, node := range r.writeNodes {
			writer := newClient(node)
			running.Go(func() { r.repeat(writer, workload.name, workload.writes, true, stop) })
		}
	}
	running.Wait()

	for _, workload := range workloads {
		count := r.newestNumber(workload.name) + 1
		for _, node := range r.readNodes {
			reader := newClient(node)
			running.Go(func() { r.readAll(reader, workload, count) })
		}
	}
	running.Wait()
}

func (r *recorder) repeat(c *client, workload string, templates []string, isWrite bool, stop <-chan struct{}) {
	random := rand.New(rand.NewPCG(r.seed, uint64(c.id)))
	for {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(random.ExpFloat64() * float64(r.pause))):
		}
		if !c.connect() {
			time.Sleep(retryPause)
			continue
		}
		op := operation{Workload: workload, History: r.newestNumber(workload), IsWrite: isWrite}
		op.Template = templates[random.IntN(len(templates))]
		c.perform(op)
	}
}

func (r *recorder) readAll(c *client, workload workload, historyCount int) {
	for number := range historyCount {
		for _, template := range workload.reads {
			op := operation{Workload: workload.name, History: number, Template: template}
			for !c.connect() || c.perform(op) != done {
				time.Sleep(retryPause)
			}
		}
	}
}

func (r *recorder) newestNumber(workload string) int {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.newest[workload].number
}

func (r *recorder) add(op operation) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if err := r.file.Encode(op); err != nil {
		log.Fatal(err)
	}
	if op.Outcome == unexpected {
		log.Fatal("no fault explains this error: ", op)
	}
	newest := r.newest[op.Workload]
	if op.History != newest.number {
		return
	}
	newest.operationCount++
	if op.Outcome == open && op.IsWrite {
		newest.openWriteCount++
	}
	if newest.operationCount == operationsMax || newest.openWriteCount == openWritesMax {
		newest = history{number: newest.number + 1}
	}
	r.newest[op.Workload] = newest
}
