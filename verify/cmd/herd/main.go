//go:build unix

// Command herd measures the load on a Redis server after a restart; see package herd. The client
// and the server each need two file descriptors per waiter, so check `ulimit -n`. It exits with 1
// if a loss was reported twice or a waiter failed.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/redlatch/redlatch/verify/client"
	"github.com/redlatch/redlatch/verify/herd"
)

func main() {
	cfg := herd.Config{}
	flag.IntVar(&cfg.Waiters, "waiters", 0, "number of clients, each with one waiter")
	flag.IntVar(&cfg.Names, "names", 10, "number of lock names to wait for")
	flag.IntVar(&cfg.Holds, "holds", 0, "number of locks to hold in one client, instead of waiters")
	flag.DurationVar(&cfg.TTL, "ttl", time.Hour, "TTL of the locks")
	flag.DurationVar(&cfg.Away, "away", 0, "server downtime")
	flag.BoolVar(&cfg.Cut, "cut", false, "cut the connections, and leave the server running")
	flag.Parse()

	client.Silence()
	r, err := herd.Run(context.Background(), cfg)
	if err != nil {
		fmt.Fprintln(os.Stderr, "herd:", err)
		os.Exit(2)
	}
	fmt.Println(r)
	if r.Twice+r.Failed > 0 {
		os.Exit(1)
	}
}
