package main

import (
	"context"
	"errors"
	"strconv"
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
	return rueidis.NewClient(option)
}

// catalog changes a price through one client, and awaits it in the cache of another.
type catalog struct {
	writer, reader rueidis.Client
	cacheHits      int
}

func newCatalog() (application, error) {
	writer, writerErr := connectRueidis()
	reader, readerErr := connectRueidis()
	return &catalog{writer: writer, reader: reader}, errors.Join(writerErr, readerErr)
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
