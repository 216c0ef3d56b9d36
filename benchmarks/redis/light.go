// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A lightJob measures light hosts:
//
//	pages    a light host with a tenth of the data's memory, beside a server that is as far away as the primary
//	writes   the CPU time of the primary for a write of a key that no light host holds, with and without them
type lightJob struct {
	bench
	parts                []string
	keys, lights, rounds int
	length               time.Duration
}

func (j *lightJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "redis8")
	harness.Choice(flags, &j.parts, "parts", []string{"pages", "writes"}, "the measurements")
	harness.Count(flags, &j.keys, "keys", 600_000, "keys of 1 kB, for the pages")
	harness.Count(flags, &j.lights, "lights", 30, "light hosts, for the writes")
	harness.Count(flags, &j.rounds, "rounds", 5, "rounds, whose median counts")
	flags.DurationVar(&j.length, "time", time.Second, "the time of each system in a round")
}

func (j *lightJob) Measure(r *harness.Run) (err error) {
	if len(j.serverNames) == 0 {
		return errNoServer
	}
	err = j.openWithOneServer(r)
	if err == nil && slices.Contains(j.parts, "pages") {
		err = j.measurePages()
	}
	if err == nil && slices.Contains(j.parts, "writes") {
		err = j.measureWrites()
	}
	return err
}

// addLight starts a light host, and waits until it answers a read itself.
func (s *system) addLight(maxmemory int) (*host, error) {
	h, err := s.newHost("--light", "--maxmemory", strconv.Itoa(maxmemory))
	if err != nil {
		return nil, err
	}
	s.lights = append(s.lights, h)
	return h, s.await("a light host", func() bool {
		h.do("GET absent", "GET absent")
		return h.info("replication", "lateral_local_reads") > 0
	})
}

const (
	zipfBytes      = 1000
	leastLight     = 48 << 20 // leaves room for keys beside the program itself
	lightRoundTrip = time.Millisecond
)

func zipfKey(rank int) string   { return "page:" + strconv.Itoa(rank) }
func zipfValue(rank int) string { return noise[rank%(len(noise)-zipfBytes):][:zipfBytes] }

// A zipfReader asks for the key of rank r about as often as 1/r.
type zipfReader struct {
	*client
	ranks *rand.Zipf
}

func newZipfReader(addr string, keys int) zipfReader {
	return zipfReader{dial(addr), rand.NewZipf(rand.New(rand.NewPCG(1, 2)), 1.01, 1, uint64(keys-1))}
}

// page awaits each request. Its writes are of the visitor's session.
func (z zipfReader) page(reads, writes int) {
	for range reads {
		rank := int(z.ranks.Uint64())
		z.send("GET", zipfKey(rank)).expectLong(zipfValue(rank))
	}
	for i := range writes {
		z.send("SET", "session", value(i), "EX", "86400").expect("+OK")
	}
}

// warm reads as many keys as there are, which fills a light host several times.
func (z zipfReader) warm(keys int) {
	for done := 0; done < keys && z.err == nil; done += batch {
		z.pipe(0, func(int) []string { return []string{"GET", zipfKey(int(z.ranks.Uint64()))} })
	}
}

func (j *lightJob) startFilled(p product, n *network) (*system, error) {
	s, err := j.start(p, layout{hosts: 2, network: n})
	if err != nil {
		return nil, err
	}
	c := dial(s.hosts[0].addr)
	defer c.close()
	for from := 0; from < j.keys && c.err == nil; from += batch {
		c.pipe(from, func(i int) []string { return []string{"SET", zipfKey(i), zipfValue(i)} })
	}
	if c.err != nil {
		return nil, s.explain(c.err)
	}
	return s, s.explain(s.settle())
}

func (j *lightJob) measurePages() error {
	relays := new(network)
	defer relays.close()
	cluster, err := j.startFilled(j.lateral, relays)
	if err != nil {
		return err
	}
	defer cluster.stop()
	server, err := j.startFilled(j.servers[0], relays)
	if err != nil {
		return err
	}
	defer server.stop()
	data := int(harness.Resident(cluster.hosts[0].process.PID))
	limit := max(min(data, server.hosts[0].info("memory", "used_memory"))/10, leastLight)
	light, err := cluster.addLight(limit)
	if err != nil {
		return cluster.explain(err)
	}
	readers := []zipfReader{newZipfReader(light.addr, j.keys), newZipfReader(server.hosts[0].remote, j.keys)}
	defer closeAll([]*client{readers[0].client, readers[1].client})
	readers[0].warm(j.keys)
	relays.tune(readers[1].client, lightRoundTrip)

	reads := func(kind string) float64 { return float64(light.info("replication", "lateral_"+kind+"_reads")) }
	localBefore, relayedBefore, misses := reads("local"), reads("relayed"), 0
	harness.PrintHead("ms", "light host", server.name, "times as fast")
	for _, shape := range [][2]int{{20, 0}, {20, 1}, {10, 2}} {
		err = j.compareTimes(fmt.Sprintf("a page: %d reads, %d writes", shape[0], shape[1]), readers, func(z zipfReader) { z.page(shape[0], shape[1]) })
		if err != nil {
			return cluster.explain(err)
		}
	}
	local, relayed := reads("local")-localBefore, reads("relayed")-relayedBefore
	err = j.compareTimes("a read that misses", readers, func(z zipfReader) {
		misses++
		z.send("GET", fmt.Sprint("absent:", misses)).expect("$-1")
	})
	fmt.Printf("\nThe primary takes %d MiB. The light host has a limit of %d MiB, peaks at %d MiB, and answers %.0f %% of the pages' reads itself.\n",
		data>>20, limit>>20, harness.Peak(light.process.PID)>>20, 100*local/(local+relayed))
	return cluster.explain(err)
}

// compareTimes prints the mean time of a step, since the median would hide the misses.
func (j *lightJob) compareTimes(title string, readers []zipfReader, step func(zipfReader)) error {
	samples, err := harness.Interleave(readers, 0, j.rounds, func(z zipfReader) (harness.Figures, error) {
		began, steps := time.Now(), 0.0
		for ; z.err == nil && (steps == 0 || time.Since(began) < j.length); steps++ {
			step(z)
		}
		return harness.Figures{"ms": time.Since(began).Seconds() * 1000 / steps}, z.err
	})
	if err != nil {
		return err
	}
	ours, theirs := samples[0].Median("ms"), samples[1].Median("ms")
	harness.PrintRow(title, harness.Fixed(ours, 2), harness.Fixed(theirs, 2), harness.Fixed(theirs/ours, 1))
	return nil
}

func (j *lightJob) measureWrites() error {
	const heldKeys = 5000
	var systems []*system
	for range 2 {
		s, err := j.start(j.lateral, layout{hosts: 2})
		if err != nil {
			return err
		}
		defer s.stop()
		systems = append(systems, s)
	}
	with := systems[1]
	for i := range j.lights {
		light, err := with.addLight(leastLight * 2)
		if err != nil {
			return with.explain(err)
		}
		c := dial(light.addr)
		for from := 0; from < heldKeys; from += batch {
			c.pipe(from, func(key int) []string { return []string{"GET", zipfKey(i*heldKeys/2 + key)} })
		}
		c.close()
		if c.err != nil {
			return with.explain(c.err)
		}
	}
	harness.PrintHead("µs of the primary for a SET", "two hosts", fmt.Sprintf("with %d light hosts", j.lights), "ratio")
	for _, depth := range []int{1, 16} {
		samples, err := harness.Interleave(systems, 1, j.rounds, func(s *system) (harness.Figures, error) { return j.costOfWrites(s, depth) })
		if err != nil {
			return err
		}
		without, beside := samples[0].Median("cpu"), samples[1].Median("cpu")
		harness.PrintRow(fmt.Sprint("pipelines of ", depth), harness.Fixed(without, 1), harness.Fixed(beside, 1), harness.Fixed(beside/without, 2))
	}
	return nil
}

// costOfWrites writes through the host that is not the primary. The primary's time includes its heartbeats.
func (j *lightJob) costOfWrites(s *system, depth int) (harness.Figures, error) {
	clients := dialMany(s.lastEntry(), 20)
	defer closeAll(clients)
	primary, written := s.hosts[0].process.PID, make([]int, len(clients))
	before, began := harness.CPU(primary), time.Now()
	err := together(clients, func(c *client) {
		for n := &written[slices.Index(clients, c)]; c.err == nil && (*n == 0 || time.Since(began) < j.length); *n += depth {
			for i := range depth {
				c.send("SET", c.ownKey(*n+i), value(i), "EX", "86400")
			}
			for range depth {
				c.expect("+OK")
			}
		}
	})
	sum := 0
	for _, n := range written {
		sum += n
	}
	return harness.Figures{"cpu": harness.Micros(harness.CPU(primary)-before) / float64(sum)}, s.explain(err)
}
