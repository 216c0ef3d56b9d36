// SPDX-License-Identifier: Apache-2.0

// Command growth times every Redis command at two sizes of its data, on one default node and on a
// redis-server with appendonly. It lists the commands whose time grows faster than in Redis.
//
//	go build -o /tmp/lateral ./cmd/lateral
//	go run ./benchmarks/growth -lateral /tmp/lateral
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"lateral/benchmarks/internal/meter"
)

var (
	lateral  = flag.String("lateral", "lateral", "the program")
	rival    = flag.String("redis", "redis-server", "the program to compare with")
	small    = flag.Int("small", 10_000, "the smaller number of keys or members")
	large    = flag.Int("large", 1_000_000, "the larger one")
	dataOnly = flag.String("data", "keys,string,hash,set,zset,list,stream,groups", "the data sets")
	timeout  = flag.Duration("timeout", time.Minute, "limit of one request")
	verbose  = flag.Bool("v", false, "list every case")
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	if err := run(); err != nil {
		log.Fatal("growth: ", err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if *small < 1000 || *large <= *small {
		return errors.New("-small must be at least 1000, and -large more")
	}
	names := strings.Split(*dataOnly, ",")
	sets := slices.DeleteFunc(dataSets(), func(set dataSet) bool { return !slices.Contains(names, set.name) })
	if len(sets) != len(names) {
		return fmt.Errorf("-data takes some of %s", flag.Lookup("data").DefValue)
	}
	fmt.Printf("%s\n\n", meter.Header())
	rows, err := compareGrowth(ctx, sets, [2]int{*small, *large})
	if err != nil {
		return err
	}
	fmt.Println(growthReport(rows, *verbose))
	return nil
}
