// SPDX-License-Identifier: Apache-2.0

// Command page measures what the user of a web application feels: the time of a page that reads 10 keys
// and writes 2, each awaited, beside a redis-server on another host. It also measures what the order of
// writes costs under full load.
//
//	go build -o /tmp/lateral ./cmd/lateral
//	go run ./benchmarks/page -lateral /tmp/lateral
//
// All processes run on loopback. For the page, a relay in this process delays whatever would cross the
// network between two hosts: the mesh, and the connection to Redis.
package main

import (
	"flag"
	"fmt"
	"log"
	"slices"
	"strings"
	"time"

	"lateral/benchmarks/internal/meter"
)

var (
	lateral   = flag.String("lateral", "lateral", "the program")
	redisPath = flag.String("redis", "redis-server", "the program")
	distance  = flag.Duration("rtt", time.Millisecond, "the round trip between two hosts, for the page")
	duration  = flag.Duration("time", 300*time.Millisecond, "of each measurement")
	rounds    = flag.Int("rounds", 9, "interleaved rounds, whose medians are reported; one more warms up")
	only      = flag.String("only", "", "a part of the titles of the tables to measure")
)

// A table compares systems under one load with the first of them.
type table struct {
	title   string
	systems []system
	load    load
}

func tables() []table {
	const many, pipeline = 50, 16
	mode := func(name, settings string, hosts int, delay time.Duration) system {
		return system{fmt.Sprint(name, ", ", []string{"one node", "two nodes", "three nodes"}[hosts-1]), func(c *cluster) { c.startLateral(settings, hosts, delay) }}
	}
	const ordered, replicated, linked, exact = "Mode=ordered", "Mode=replicate", "Mode=replicate Acks=linked", "Mode=exact"
	remote := system{"Redis on another host", func(c *cluster) { c.startRedis(*distance, false) }}
	waiting := system{"Redis with a replica and WAIT 1 0", func(c *cluster) { c.startRedis(0, true) }}
	return []table{
		{"pages of 10 reads and 2 writes, on the slowest host", []system{remote, mode("ordered", ordered, 2, *distance), mode("ordered", ordered, 3, *distance),
			mode("Acks=linked", linked, 2, *distance), mode("exact", exact, 3, *distance)}, load{steps: page(), clients: 1, eachHost: true}},
		{"writes of 50 clients", []system{waiting, mode("ordered", ordered, 2, 0)}, load{steps: []step{set(1)}, clients: many}},
		{"pipelines of 16 writes, 50 clients", []system{waiting, mode("ordered", ordered, 2, 0)}, load{steps: []step{set(pipeline)}, clients: many}},
		{"pipelines of 16 reads, 50 clients", []system{mode("replicated", replicated, 2, 0), mode("ordered", ordered, 2, 0)},
			load{steps: []step{get(pipeline)}, clients: many}},
		{"pipelines of 16 writes to one node alone", []system{mode("replicated", replicated, 1, 0), mode("ordered", ordered, 1, 0)},
			load{steps: []step{set(pipeline)}, clients: many}},
	}
}

func main() {
	flag.Parse()
	fmt.Println(meter.Header())
	for _, t := range tables() {
		if !strings.Contains(t.title, *only) {
			continue
		}
		rows, err := t.measure()
		if err != nil {
			log.Fatalf("%s: %v", t.title, err)
		}
		fmt.Printf("\n%s", meter.Table(rows))
	}
}

func (t table) measure() (rows [][]string, err error) {
	var drivers []*driver
	for _, s := range t.systems {
		c := newCluster()
		defer c.stop()
		s.start(c)
		d, err := newDriver(c, t.load)
		if err != nil {
			return nil, fmt.Errorf("%s: %w\n%s", s.name, err, c.tail())
		}
		defer d.close()
		drivers = append(drivers, d)
	}
	rates := make([][]float64, len(drivers))
	for range 1 + *rounds {
		for i, d := range drivers {
			rate, err := d.rate(*duration)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", t.systems[i].name, err)
			}
			rates[i] = append(rates[i], rate)
		}
	}
	rows = [][]string{{t.title, "per second", "ratio by round"}}
	for i, s := range t.systems {
		own := slices.Clone(rates[i][1:])
		rows = append(rows, []string{s.name, meter.Fixed(meter.Median(own), 0), meter.Fixed(meter.Ratio(own, rates[0][1:]), 2) + " ×"})
	}
	return rows, nil
}
