package main

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// connect returns the client that go-redis, asynq and redsync use.
func connect() redis.UniversalClient {
	switch route {
	case "sentinel":
		client := redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName:    "mymaster",
			SentinelAddrs: addresses,
			Username:      user,
			Password:      password,
			TLSConfig:     tlsConfig,
			ReadTimeout:   10 * time.Second,
			MaxRetries:    -1,
		})
		return client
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
	return redis.NewClient(addressOptions())
}

// addressOptions returns the options for one address: that of a sidecar, a balancer or a node.
func addressOptions() *redis.Options {
	if route == "sidecar" {
		return &redis.Options{Addr: addresses[0], Username: user, Password: password}
	}
	options := &redis.Options{
		Addr:        addresses[0],
		Username:    user,
		Password:    password,
		TLSConfig:   tlsConfig,
		ReadTimeout: 10 * time.Second,
		// A repeated write can take effect twice.
		MaxRetries: -1,
		// No idle connection outlives the drain of its node.
		ConnMaxLifetime: 3 * time.Second,
	}
	return options
}

func probeGoRedis(client redis.UniversalClient) {
	var heard atomic.Int64
	go func() {
		for message := range client.Subscribe(context.Background(), key("news")).Channel() {
			number, _ := strconv.ParseInt(message.Payload, 10, 64)
			heard.Store(number)
		}
	}()
	probeSubscriber(func(ctx context.Context, number int64) error { return client.Publish(ctx, key("news"), number).Err() }, heard.Load)
	probePipeline(func(ctx context.Context, key string) (int64, error) {
		pipeline := client.Pipeline()
		var last *redis.IntCmd
		for range pipelineLength {
			last = pipeline.Incr(ctx, key)
		}
		_, err := pipeline.Exec(ctx)
		return last.Val(), err
	})
	change := func(ctx context.Context, key string) error { return client.Incr(ctx, key).Err() }
	probeWatch(change, func(ctx context.Context, key string, interfere func() error) (bool, error) {
		err := client.Watch(ctx, func(tx *redis.Tx) error {
			if err := interfere(); err != nil {
				return err
			}
			_, err := tx.TxPipelined(ctx, func(tx redis.Pipeliner) error { return tx.Incr(ctx, key).Err() })
			return err
		}, key)
		return err == nil, except(err, redis.TxFailedErr)
	})
	repeat("wait", func(ctx context.Context, _ int64) error {
		return except(client.BLPop(ctx, longWait, key("empty")).Err(), redis.Nil)
	})
	if route != "direct" && route != "sidecar" {
		return
	}
	options := addressOptions()
	// New connections would hide a cache that outlives its connection.
	options.ConnMaxLifetime, options.ClientSideCacheConfig = 0, &redis.ClientSideCacheConfig{}
	cached := redis.NewClient(options)
	repeat("cache", func(ctx context.Context, number int64) error {
		if err := client.Set(ctx, key("price"), number, 0).Err(); err != nil {
			return err
		}
		return eventually("the cache is stale", func() (bool, error) {
			price, err := cached.Get(ctx, key("price")).Int64()
			return price >= number, err
		})
	})
}

func except(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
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
	if runsProbes {
		probeGoRedis(connect())
	}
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
