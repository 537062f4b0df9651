package main

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

// bank lets two tellers compete for one lock in each round.
type bank struct {
	client redis.UniversalClient
	locks  *redsync.Redsync
	// heldUntil is the end of the holder's lease, or nil without a holder.
	heldUntil atomic.Pointer[time.Time]
}

func newBank() (application, error) {
	client := connect()
	locks := redsync.New(goredis.NewPool(client))
	return &bank{client: client, locks: locks}, nil
}

func (b *bank) round(ctx context.Context) (int64, error) {
	other := make(chan error)
	go func() { other <- b.book(ctx, "Ann") }()
	if err := errors.Join(b.book(ctx, "Bob"), <-other); err != nil {
		return 0, err
	}
	return b.client.Incr(ctx, key("days")).Result()
}

func (b *bank) book(ctx context.Context, teller string) error {
	mutex := b.locks.NewMutex(key("lock"), redsync.WithRetryDelay(20*time.Millisecond), redsync.WithTries(500))
	if err := mutex.LockContext(ctx); err != nil {
		return err
	}
	until := mutex.Until()
	if other := b.heldUntil.Swap(&until); other != nil && time.Now().Before(*other) {
		report("wrong", "both tellers hold the lock")
	}
	err := b.client.MSet(ctx, key("debit"), teller, key("credit"), teller).Err()
	b.heldUntil.CompareAndSwap(&until, nil)
	_, unlockErr := mutex.UnlockContext(ctx)
	return errors.Join(err, unlockErr)
}

func (b *bank) finish() error {
	return b.client.Close()
}
