// This program records the histories of go-redis clients, and lets Porcupine check them.
//
//	record -writers NODES -readers NODES FILE   runs the clients until SIGTERM
//	check FILE                                  prints Porcupine's results as JSON
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/redis/go-redis/v9/logging"
)

func main() {
	log.SetFlags(0)
	err := errors.New("usage: record -writers NODES -readers NODES FILE, or check FILE")
	switch {
	case len(os.Args) > 2 && os.Args[1] == "record":
		err = record(os.Args[2:])
	case len(os.Args) == 3 && os.Args[1] == "check":
		var counts verdicts
		if counts, err = checkFile(os.Args[2]); err == nil {
			err = json.NewEncoder(os.Stdout).Encode(counts)
		}
	}
	if err != nil {
		log.Fatal(err)
	}
}

func record(arguments []string) error {
	r := recorder{newest: map[string]history{}}
	flags := flag.NewFlagSet("record", flag.ExitOnError)
	writers := flags.String("writers", "", "addresses of the nodes that get writes, with commas")
	readers := flags.String("readers", "", "addresses of the nodes that get reads, with commas")
	flags.Uint64Var(&r.seed, "seed", 0, "seed of the clients' choices")
	flags.DurationVar(&r.pause, "pause", 0, "mean time between a client's requests")
	flags.DurationVar(&replyTimeout, "timeout", replyTimeout, "time for which a client waits for a reply")
	flags.Parse(arguments)
	if *writers == "" || *readers == "" || flags.NArg() != 1 {
		return errors.New("record needs -writers, -readers and a file")
	}
	r.writeNodes, r.readNodes = strings.Split(*writers, ","), strings.Split(*readers, ",")

	stopped, _ := signal.NotifyContext(ctx, syscall.SIGTERM)
	file, err := os.Create(flags.Arg(0))
	if err != nil {
		return err
	}
	r.file = json.NewEncoder(file)
	logging.Disable()
	r.run(stopped.Done())
	return file.Close()
}
