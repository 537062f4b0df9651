package main

import (
	"context"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// connect returns the client that go-redis, asynq and redsync use.
func connect() redis.UniversalClient {
	switch route {
	case "sentinel":
		return redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName:    "mymaster",
			SentinelAddrs: addresses,
			Username:      user,
			Password:      password,
			TLSConfig:     tlsConfig,
			ReadTimeout:   10 * time.Second,
		})
	case "cluster":
		client := redis.NewClusterClient(&redis.ClusterOptions{
			Addrs:           addresses,
			Username:        user,
			Password:        password,
			TLSConfig:       tlsConfig,
			ReadTimeout:     10 * time.Second,
			ConnMaxLifetime: 3 * time.Second,
			// The client notices a dead master only when it reloads the slots.
			ClusterStateReloadInterval: time.Second,
		})
		return client
	}
	client := redis.NewClient(&redis.Options{
		Addr:        addresses[0],
		Username:    user,
		Password:    password,
		TLSConfig:   tlsConfig,
		ReadTimeout: 10 * time.Second,
		// No connection outlives the drain of its node.
		ConnMaxLifetime: 3 * time.Second,
	})
	return client
}

var ship = redis.NewScript(`return redis.call("SET", KEYS[2], redis.call("GET", KEYS[1]))`)

// shop numbers an order, records it in a transaction, ships it in a script, and reads it back.
type shop struct {
	client redis.UniversalClient
	// auditor's connections stay idle for longer than a drain.
	auditor   redis.UniversalClient
	auditedAt time.Time
}

func newShop() (application, error) {
	return &shop{client: connect(), auditor: connect()}, nil
}

func (s *shop) round(ctx context.Context) (int64, error) {
	order, err := s.client.Incr(ctx, key("orders")).Result()
	if err != nil {
		return 0, err
	}
	_, err = s.client.TxPipelined(ctx, func(tx redis.Pipeliner) error {
		tx.Set(ctx, key("ordered"), order, 0)
		tx.Set(ctx, key("paid"), order, time.Hour)
		return nil
	})
	if err != nil {
		return 0, err
	}
	if err := ship.Run(ctx, s.client, []string{key("paid"), key("shipped")}).Err(); err != nil {
		return 0, err
	}
	if err := s.audit(ctx); err != nil {
		return 0, err
	}
	values, err := s.client.MGet(ctx, key("ordered"), key("paid"), key("shipped")).Result()
	for _, value := range values {
		if value != strconv.FormatInt(order, 10) {
			report("wrong", "read %v after order %d", values, order)
		}
	}
	return order, err
}

func (s *shop) audit(ctx context.Context) error {
	if time.Since(s.auditedAt) < 7*time.Second {
		return nil
	}
	s.auditedAt = time.Now()
	_, err := s.auditor.TxPipelined(ctx, func(tx redis.Pipeliner) error {
		return tx.Set(ctx, key("audited"), s.auditedAt, 0).Err()
	})
	return err
}

func (s *shop) finish() error {
	return s.client.Close()
}
