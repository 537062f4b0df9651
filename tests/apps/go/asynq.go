package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/hibiken/asynq"
	"github.com/redis/go-redis/v9"
)

// mailer enqueues a task, and waits until its own worker has run it.
type mailer struct {
	client redis.UniversalClient
	queue  *asynq.Client
	worker *asynq.Server
	// accepted lists the ids of the tasks that the queue has acknowledged.
	accepted []string
	// sent holds the ids of the tasks that have run, and news announces them.
	sent sync.Map
	news chan string
}

func newMailer() (application, error) {
	client := connect()
	config := asynq.Config{Concurrency: 2, TaskCheckInterval: 50 * time.Millisecond}
	queue := asynq.NewClientFromRedisClient(client)
	worker := asynq.NewServerFromRedisClient(client, config)
	m := &mailer{client: client, queue: queue, worker: worker, news: make(chan string, 100)}
	return m, worker.Start(asynq.HandlerFunc(m.send))
}

func (m *mailer) send(ctx context.Context, _ *asynq.Task) error {
	id, _ := asynq.GetTaskID(ctx)
	if _, isRepeated := m.sent.LoadOrStore(id, true); isRepeated {
		report("doubled", "task %s ran twice", id)
	}
	m.news <- id
	return nil
}

func (m *mailer) round(ctx context.Context) (int64, error) {
	number, err := m.client.Incr(ctx, key("mails")).Result()
	if err != nil {
		return 0, err
	}
	id := strconv.FormatInt(number, 10)
	if _, err := m.queue.EnqueueContext(ctx, asynq.NewTask("mail", nil), asynq.TaskID(id)); err != nil {
		return 0, err
	}
	m.accepted = append(m.accepted, id)
	for timeout := time.After(patience); ; {
		select {
		case sent := <-m.news:
			if sent == id {
				return number, nil
			}
		case <-timeout:
			return 0, fmt.Errorf("task %s has not run within %v", id, patience)
		}
	}
}

// finish looks for lost tasks. A task whose delivery was cut stays in the queue until its lease ends.
func (m *mailer) finish() error {
	m.worker.Shutdown()
	inspector := asynq.NewInspectorFromRedisClient(m.client)
	for _, id := range m.accepted {
		if _, hasRun := m.sent.Load(id); hasRun {
			continue
		}
		if _, err := inspector.GetTaskInfo("default", id); errors.Is(err, asynq.ErrTaskNotFound) {
			report("wrong", "task %s is lost", id)
		} else if err != nil {
			return err
		}
	}
	return nil
}
