// SPDX-License-Identifier: Apache-2.0

//go:build linux

// Command cluster measures the default cluster (invited, encrypted, on disk) beside the faster of Redis 8
// and Valkey 9, each with a replica and appendonly. Run it in the root of a clone:
//
//	go run ./benchmarks/cluster -write                             all rows, into docs/benchmarks.md
//	go run ./benchmarks/cluster -rows 'set-16|page.*' -rounds 3    some rows
//	go run ./benchmarks/cluster -rows 'growth|fill' -keys 1000000  a smaller data set
//	go run ./benchmarks/cluster -rows bullmq -profile /tmp         with a CPU profile of each host
//
// Hosts are processes on loopback, and multicast is off. Each row of rates has new processes. Within a round the
// clients use each host and each server in turn, so that other load on the machine affects them alike. CPU time is
// that of all processes of a system until they are idle again, without the clients'. Every reply is checked.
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
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"lateral/benchmarks/internal/meter"
)

var (
	lateral    = flag.String("lateral", "", "the program; default: built from this tree")
	tools      = flag.String("tools", ".ci/.tools", "where .ci/run has installed the servers and BullMQ")
	servers    = flag.String("servers", "redis8,valkey9", "names of installed servers, or paths of programs")
	only       = flag.String("rows", ".*", "a regular expression for whole names among "+strings.Join(rowNames(), " "))
	rounds     = flag.Int("rounds", 5, "rounds of each rate, whose median counts; one more warms up")
	duration   = flag.Duration("time", 400*time.Millisecond, "length of each measurement of a rate")
	keys       = flag.Int("keys", 10_000_000, "size of the large data set; the default needs 10 GB of memory and 15 GB of disk")
	parent     = flag.String("dir", "/var/tmp", "a directory on a disk, for the data")
	profiles   = flag.String("profile", "", "a directory for CPU profiles of the rates, with the clients on a follower")
	contention = flag.Bool("contention", false, "with -profile: profiles of the waits for locks, in place of CPU time")
	write      = flag.Bool("write", false, "replace the table of "+pagePath+" and its plot")
)

// A bench is one run.
type bench struct {
	ctx     context.Context // its end kills all processes
	dir     string
	chosen  func(row string) bool
	lateral product
	servers []product
	results []result
}

func main() {
	flag.Parse()
	log.SetFlags(0)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	_, err := run(ctx)
	stop()
	if err != nil {
		log.Fatal("cluster: ", err)
	}
}

func rowNames() (names []string) {
	for _, w := range workloads() {
		names = append(names, w.name)
	}
	for _, p := range phases {
		names = append(names, p.name)
	}
	return names
}

// run goes on after a row has failed, and returns all errors.
func run(ctx context.Context) ([]result, error) {
	pattern, err := regexp.Compile("^(" + *only + ")$")
	if err != nil {
		return nil, fmt.Errorf("-rows: %w", err)
	}
	if !slices.ContainsFunc(rowNames(), pattern.MatchString) {
		return nil, fmt.Errorf("-rows matches none of %v", rowNames())
	}
	if *rounds < 1 || *duration <= 0 || *keys < 1000 {
		return nil, errors.New("-rounds and -time must be positive, and -keys at least 1000")
	}
	dir, err := os.MkdirTemp(*parent, "cluster")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	b := &bench{ctx: ctx, dir: dir, chosen: pattern.MatchString}
	if err := b.findProducts(); err != nil {
		return nil, err
	}
	fmt.Printf("%s\n\n%s", meter.Header(), table(nil))
	var errs []error
	for _, w := range workloads() {
		if b.chosen(w.name) && ctx.Err() == nil {
			errs = append(errs, b.attempt(w.title, func() error { return b.compareRates(w) }))
		}
	}
	errs = append(errs, b.attempt("the large data set", b.compareLarge))
	if *write && ctx.Err() == nil {
		errs = append(errs, publish(".", b.results, b.conditions()))
	}
	return b.results, errors.Join(errs...)
}

func (b *bench) attempt(title string, measure func() error) error {
	if err := measure(); err != nil {
		log.Printf("%s: %v", title, err)
		b.report(result{title: title, failed: true})
		return fmt.Errorf("%s: failed", title)
	}
	return nil
}

func (b *bench) report(r result) {
	b.results = append(b.results, r)
	fmt.Printf("| %s |\n", strings.Join(r.cells(), " | "))
}

func (b *bench) conditions() string {
	var versions []string
	for _, p := range b.servers {
		versions = append(versions, p.name+" "+meter.Version(p.program, "--version"))
	}
	return fmt.Sprintf("Measured on %s, beside %s. Rates are medians of %d rounds of %v.",
		meter.Machine(), strings.Join(versions, " and "), *rounds, *duration)
}

func (b *bench) findProducts() error {
	for program := range strings.SplitSeq(*servers, ",") {
		if !strings.Contains(program, "/") {
			program = filepath.Join(*tools, "servers", program, "bin", "redis-server")
		}
		version, err := exec.Command(program, "--version").Output()
		if err != nil {
			return fmt.Errorf("%w; .ci/run servers installs it", err)
		}
		name, _, _ := strings.Cut(string(version), " ")
		b.servers = append(b.servers, product{name: name, program: program, server: true})
	}
	b.lateral = product{name: "Lateral", program: *lateral}
	if *lateral != "" {
		return nil
	}
	b.lateral.program = filepath.Join(b.dir, "lateral")
	build := exec.CommandContext(b.ctx, "go", "build", "-o", b.lateral.program, "lateral/cmd/lateral")
	build.Stderr = os.Stderr
	return build.Run()
}
