// Sells each of a concert's seats once, and gives each order one seat.
//
//	go run . 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 ORDER
//
// The nodes act as Sentinels, so the client finds the leader while any one of them is down.
// go-redis repeats a command whose reply was lost. That is safe here, because the script remembers each order.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const seats = 2

// reserve returns the seat of an order, or nil if the concert is sold out.
var reserve = redis.NewScript(`
	local orders, order, seats = KEYS[1], ARGV[1], tonumber(ARGV[2])
	local sold = redis.call("HLEN", orders)
	if sold < seats then
		redis.call("HSETNX", orders, order, sold + 1)
	end
	return redis.call("HGET", orders, order)
`)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: tickets HOST:PORT,... ORDER")
	}
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:    "mymaster",
		SentinelAddrs: strings.Split(os.Args[1], ","),
		// An election then only delays the reply.
		ReadTimeout: 10 * time.Second,
	})
	defer client.Close()

	seat, err := reserve.Run(context.Background(), client, []string{"concert:orders"}, os.Args[2], seats).Int()
	switch {
	case errors.Is(err, redis.Nil):
		fmt.Println("sold out")
	case err != nil:
		log.Fatalf("the order may have a seat, so run it again: %v", err)
	default:
		fmt.Println("seat", seat)
	}
}
