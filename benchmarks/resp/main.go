// SPDX-License-Identifier: Apache-2.0

// Command resp measures Lateral beside redis-server and valkey-server, with
// redis-benchmark as the client of all, over Unix sockets. Servers take turns within
// each round, so that other load on the machine affects them alike.
//
//	go run ./benchmarks/resp                                    SET and GET, then memory
//	go run ./benchmarks/resp -tests all -depths 16 -memory 0    every data type
//	go run ./benchmarks/resp -tests group -ordered -memory 0    consumer groups
//	go run ./benchmarks/resp -procs 1,2 -setups alone           GOMAXPROCS
//	go run ./benchmarks/resp -servers lateral -baseline FILE    two builds of Lateral
//	go run ./benchmarks/resp -growth -setups alone              every command at two sizes
//
// The setups are "local" (one node, local region), "alone" (one node, replicated
// region) and "pair" (two nodes, one of which gets the requests). The first two are
// compared with a single server, the pair with a server and its replica; of Redis
// and Valkey, the one with the higher median rate counts. Nothing is persisted.
//
// CPU time is that of all processes of a setup until the replica has caught up,
// without the client's. CPU time and memory are measured on Linux only.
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
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lateral/benchmarks/internal/meter"
)

var (
	rounds   = flag.Int("rounds", 3, "rounds, whose medians are reported")
	requests = flag.Int("requests", 400_000, "requests of a pipelined run; an eighth without pipelining, fewer for costly commands")
	clients  = flag.Int("clients", 50, "connections")
	keys     = flag.Int("keys", 100_000, "distinct keys, and members of a hash, set or sorted set")
	size     = flag.Int("size", 100, "bytes of a value")
	memory   = flag.Int("memory", 1_000_000, "keys with which memory is measured; 0 skips it")
	tests    = flag.String("tests", "set,get", "all, none, group (all group_…), or some of "+strings.Join(workloadNames(), ","))
	depths   = flag.String("depths", "1,16,64", "pipeline depths")
	timeout  = flag.Duration("timeout", time.Minute, "limit of one run")
	verbose  = flag.Bool("v", false, "also print rate, spread, CPU time and p99 of every server")

	products = flag.String("servers", "", "some of redis,valkey,lateral; default: those that are installed")
	setups   = flag.String("setups", "local,alone,pair", "setups of Lateral")
	ordered  = flag.Bool("ordered", false, "make the region of alone and pair ordered, as consumer groups need")
	procs    = flag.String("procs", "", "values of GOMAXPROCS for Lateral, such as 1,2; default: all cores")
	lateral  = flag.String("lateral", "", "lateral binary; default: built from this tree")
	baseline = flag.String("baseline", "", "a second lateral binary to compare with")
	redisBin = flag.String("redis", "redis-server", "Redis binary")
	valkey   = flag.String("valkey", "valkey-server", "Valkey binary")
	client   = flag.String("benchmark", "redis-benchmark", "redis-benchmark or valkey-benchmark")
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	if err := run(); err != nil {
		log.Fatal("resp: ", err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if min(*rounds, *requests, *clients, *keys, *size) < 1 {
		return errors.New("-rounds, -requests, -clients, -keys and -size must be positive")
	}
	todo, err := chooseWorkloads(*tests)
	if err != nil {
		return err
	}
	steps, err := numbers("depths", *depths)
	if err != nil {
		return err
	}
	if _, err := exec.LookPath(*client); err != nil {
		return fmt.Errorf("-benchmark: %w", err)
	}
	dir, err := os.MkdirTemp("", "resp")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	build := *lateral == ""
	if build {
		*lateral = filepath.Join(dir, "lateral")
	}
	specs, err := chooseServers()
	if err != nil {
		return err
	}
	if build {
		if out, err := exec.CommandContext(ctx, "go", "build", "-o", *lateral, "lateral/cmd/lateral").CombinedOutput(); err != nil {
			return fmt.Errorf("build: %w\n%s", err, out)
		}
	}
	if *growth {
		fmt.Printf("%s\n\n", meter.Header())
		return runGrowth(ctx, dir, specs)
	}
	fmt.Printf("%s\n%d clients, %d-byte values, %d keys, medians of %d rounds\n\n", meter.Header(), *clients, *size, *keys, *rounds)
	if len(todo) > 0 {
		r := &results{specs: specs, depths: steps, samples: map[trial]samples{}}
		err = r.collect(ctx, dir, todo)
		fmt.Println(r.ratios())
		if *verbose {
			fmt.Println(r.details())
		}
	}
	if *memory > 0 && ctx.Err() == nil {
		err = errors.Join(err, printMemory(ctx, dir, specs))
	}
	return err
}

// numbers parses a flag's list of positive numbers.
func numbers(name, list string) ([]int, error) {
	var all []int
	for text := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(text))
		if err != nil || n < 1 {
			return nil, fmt.Errorf("-%s: %q is not a positive number", name, text)
		}
		all = append(all, n)
	}
	return all, nil
}

// subset parses a flag's list of names.
func subset(name, list string, known ...string) ([]string, error) {
	var all []string
	for word := range strings.SplitSeq(strings.ToLower(list), ",") {
		word = strings.TrimSpace(word)
		if !slices.Contains(known, word) {
			return nil, fmt.Errorf("-%s: %q is not one of %s", name, word, strings.Join(known, ","))
		}
		all = append(all, word)
	}
	return all, nil
}
