// SPDX-License-Identifier: Apache-2.0

// Command persist measures what Persist costs, beside redis-server, with redis-benchmark as the
// client of all, over Unix sockets.
//
//	go run ./benchmarks/persist -dir /var/tmp
//	go run ./benchmarks/persist -dir /var/tmp -parts load -load 5000000
//
// It has three parts:
//
//	writes  the rate of SET with Persist, without it, and of redis-server with appendfsync everysec: on
//	        one node, and on two beside a server with a replica. Servers take turns within each round.
//	load    the time from the start of a process until it answers with all keys, beside redis-server's RDB file
//	churn   the size of the files while all keys are overwritten again and again, beside the keys and values
//
// The directory should be on the disk that is to be measured.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"lateral/benchmarks/internal/meter"
)

var (
	parts    = flag.String("parts", "writes,load,churn", "what to measure")
	rounds   = flag.Int("rounds", 3, "rounds, whose medians are reported")
	requests = flag.Int("requests", 500_000, "requests of a pipelined run; an eighth without pipelining")
	keys     = flag.Int("keys", 100_000, "distinct keys of writes and churn")
	loadKeys = flag.Int("load", 1_000_000, "keys that are loaded")
	size     = flag.Int("size", 100, "bytes of a value")
	churn    = flag.Duration("churn", 20*time.Second, "for how long keys are overwritten")
	mode     = flag.String("mode", "ordered", "Mode of the region: ordered or replicate")
	parent   = flag.String("dir", "", "directory for the files; default: the temporary one")
	timeout  = flag.Duration("timeout", 2*time.Minute, "limit of one run or start")
	lateral  = flag.String("lateral", "", "lateral binary; default: built from this tree")
	redisBin = flag.String("redis", "redis-server", "Redis binary")
	client   = flag.String("benchmark", "redis-benchmark", "redis-benchmark or valkey-benchmark")
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	if err := run(); err != nil {
		log.Fatal("persist: ", err)
	}
}

// A part returns the rows of its table, the header first.
type part func(ctx context.Context, dir string) ([][]string, error)

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if min(*rounds, *requests/8, *keys, *loadKeys, *size) < 1 {
		return errors.New("-rounds, -keys, -load and -size must be positive, and -requests at least 8")
	}
	var todo []part
	for name := range strings.SplitSeq(*parts, ",") {
		p := map[string]part{"writes": measureWrites, "load": measureLoad, "churn": measureChurn}[name]
		if p == nil {
			return fmt.Errorf("-parts: %q is not one of writes, load and churn", name)
		}
		todo = append(todo, p)
	}
	dir, err := os.MkdirTemp(*parent, "persist")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	dir, err = filepath.Abs(dir)
	if err != nil {
		return err
	}
	if *lateral == "" {
		*lateral = filepath.Join(dir, "lateral")
		if out, err := exec.CommandContext(ctx, "go", "build", "-o", *lateral, "lateral/cmd/lateral").CombinedOutput(); err != nil {
			return fmt.Errorf("build: %w\n%s", err, out)
		}
	}
	fmt.Printf("%s\nredis-server %s, Mode=%s, %d clients, %d-byte values, medians of %d rounds\n\n",
		meter.Header(), meter.Version(*redisBin, "--version"), *mode, clients, *size, *rounds)
	for _, p := range todo {
		rows, err := p(ctx, dir)
		if err != nil {
			return err
		}
		fmt.Println(meter.Table(rows))
	}
	return nil
}
