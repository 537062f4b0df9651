// Command apps uses one Redis library in paced rounds: apps NAME.
// ../README.md describes the variables and the output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"
)

// patience limits each wait for a job or an invalidation.
const patience = 15 * time.Second

var (
	route     = os.Getenv("ROUTE")
	addresses = strings.Split(os.Getenv("ADDRESSES"), ",")
	user      = os.Getenv("REDIS_USER")
	password  = os.Getenv("REDIS_PASSWORD")
	tlsConfig = loadTLS(os.Getenv("CA_FILE"))
)

type application interface {
	// round returns a counter to which it has added one.
	round(ctx context.Context) (int64, error)
	// finish makes the final checks.
	finish() error
}

var applications = map[string]func() (application, error){
	"go-redis": newShop,
	"rueidis":  newCatalog,
	"asynq":    newMailer,
	"redsync":  newBank,
}

func main() {
	if len(os.Args) != 2 || applications[os.Args[1]] == nil {
		log.Fatal("usage: apps go-redis|rueidis|asynq|redsync")
	}
	app, err := applications[os.Args[1]]()
	if err != nil {
		log.Fatal(err)
	}
	running, stop := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	for running.Err() == nil {
		if count, err := app.round(context.Background()); err != nil {
			report("error", "%v", err)
		} else {
			report("ok", "%d", count)
		}
		time.Sleep(50 * time.Millisecond)
	}
	if err := app.finish(); err != nil {
		log.Fatal(err)
	}
	fmt.Println("end")
}

func report(kind, format string, values ...any) {
	fmt.Printf("%s %.3f %s\n", kind, float64(time.Now().UnixMilli())/1000, fmt.Sprintf(format, values...))
}

// key returns a key of this application. Only a cluster client needs all keys in one slot.
func key(name string) string {
	if route == "cluster" {
		return "{" + os.Args[1] + "}:" + name
	}
	return os.Args[1] + ":" + name
}

func loadTLS(caFile string) *tls.Config {
	pem, err := os.ReadFile(caFile)
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	return &tls.Config{RootCAs: roots}
}
