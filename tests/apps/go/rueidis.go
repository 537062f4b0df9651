package main

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"
)

func connectRueidis() (rueidis.Client, error) {
	option := rueidis.ClientOption{
		InitAddress: addresses,
		Username:    user,
		Password:    password,
		TLSConfig:   tlsConfig,
	}
	if route == "sentinel" {
		option.Sentinel = rueidis.SentinelOption{MasterSet: "mymaster", TLSConfig: tlsConfig}
	}
	if route == "sidecar" {
		option.TLSConfig = nil
	}
	return rueidis.NewClient(option)
}

func probeRueidis(client rueidis.Client) {
	var heard atomic.Int64
	go func() {
		for ; ; time.Sleep(400 * time.Millisecond) {
			err := client.Receive(context.Background(), client.B().Subscribe().Channel(key("news")).Build(), func(it rueidis.PubSubMessage) {
				number, _ := strconv.ParseInt(it.Message, 10, 64)
				heard.Store(number)
			})
			report("failed", "subscriber: %v", err)
		}
	}()
	probeSubscriber(func(ctx context.Context, number int64) error {
		return client.Do(ctx, client.B().Publish().Channel(key("news")).Message(strconv.FormatInt(number, 10)).Build()).Error()
	}, heard.Load)
	probePipeline(func(ctx context.Context, key string) (int64, error) {
		commands := make(rueidis.Commands, pipelineLength)
		for index := range commands {
			commands[index] = client.B().Incr().Key(key).Build()
		}
		var total int64
		for _, result := range client.DoMulti(ctx, commands...) {
			count, err := result.AsInt64()
			if err != nil {
				return 0, err
			}
			total = max(total, count)
		}
		return total, nil
	})
	change := func(ctx context.Context, key string) error {
		return client.Do(ctx, client.B().Incr().Key(key).Build()).Error()
	}
	probeWatch(change, func(ctx context.Context, key string, interfere func() error) (bool, error) {
		err := client.Dedicated(func(own rueidis.DedicatedClient) error {
			if err := own.Do(ctx, own.B().Watch().Key(key).Build()).Error(); err != nil {
				return err
			}
			if err := interfere(); err != nil {
				return err
			}
			return own.DoMulti(ctx, own.B().Multi().Build(), own.B().Incr().Key(key).Build(), own.B().Exec().Build())[2].Error()
		})
		return err == nil, except(err, rueidis.Nil)
	})
	repeat("wait", func(ctx context.Context, _ int64) error {
		return except(client.Do(ctx, client.B().Blpop().Key(key("empty")).Timeout(longWait.Seconds()).Build()).Error(), rueidis.Nil)
	})
}

// catalog changes a price through one client, and awaits it in the cache of another.
type catalog struct {
	writer, reader rueidis.Client
	cacheHits      int
}

func newCatalog() (application, error) {
	writer, writerErr := connectRueidis()
	reader, readerErr := connectRueidis()
	prober, proberErr := connectRueidis()
	if runsProbes && proberErr == nil {
		probeRueidis(prober)
	}
	return &catalog{writer: writer, reader: reader}, errors.Join(writerErr, readerErr, proberErr)
}

func (c *catalog) round(ctx context.Context) (int64, error) {
	version, err := c.writer.Do(ctx, c.writer.B().Incr().Key(key("version")).Build()).AsInt64()
	if err != nil {
		return 0, err
	}
	price := strconv.FormatInt(version, 10)
	update := c.writer.B().Mset().KeyValue().KeyValue(key("price"), price).KeyValue(key("offer"), price).Build()
	if err := c.writer.Do(ctx, update).Error(); err != nil {
		return 0, err
	}
	// The invalidation travels beside the write's reply, so the cache may lag for a moment.
	for deadline := time.Now().Add(patience); ; time.Sleep(5 * time.Millisecond) {
		isLate := time.Now().After(deadline)
		cached, err := c.cachedPrice(ctx)
		if err != nil {
			return 0, err
		}
		if cached == price {
			break
		}
		if isLate {
			report("wrong", "the cache still has the price %s instead of %s", cached, price)
			break
		}
	}
	// This read should be a hit.
	_, err = c.cachedPrice(ctx)
	return version, err
}

func (c *catalog) cachedPrice(ctx context.Context) (string, error) {
	result := c.reader.DoCache(ctx, c.reader.B().Get().Key(key("price")).Cache(), time.Hour)
	if result.IsCacheHit() {
		c.cacheHits++
	}
	return result.ToString()
}

func (c *catalog) finish() error {
	if c.cacheHits == 0 {
		return errors.New("the cache had no hit")
	}
	return nil
}
