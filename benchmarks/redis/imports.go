// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"lateral/benchmarks/internal/harness"
)

// An importsJob measures how long two default hosts take to load an RDB file, and how long their clients wait
// meanwhile. The comparison is a server that loads the same file, and then syncs a replica.
type importsJob struct {
	bench
	rounds, keys int
	only         string

	table [][]string // the rows of the result
}

func (j *importsJob) Flags(flags *flag.FlagSet) {
	j.productFlags(flags, "valkey9")
	harness.Count(flags, &j.rounds, "rounds", 3, "measurements of each row, whose median counts")
	harness.Count(flags, &j.keys, "keys", 1_500_000, "strings in the large file, and members in the file of collections")
	flags.StringVar(&j.only, "only", "", "a regular expression for the rows, as in strings/restore")
}

// An importedFile fills a server with the keys of one file.
type importedFile struct {
	name string
	fill func(c *client, keys int)
}

var importedFiles = []importedFile{
	{"strings", populate},
	{"small", func(c *client, keys int) { populate(c, max(keys/1500, 1)) }},
	{"collections", func(c *client, members int) {
		for _, k := range storedKinds {
			if keys := members / len(storedKinds) / k.members; keys > 0 {
				k.store(c, 0, keys)
			}
		}
	}},
}

func populate(c *client, keys int) { c.do(fmt.Sprint("DEBUG POPULATE ", keys, " key ", valueSize)) }

// A loadStep is one way to load a file. The steps of a round run in this order on the same cluster, so all but the
// first find the keys of the file there.
type loadStep struct {
	name string
	load func(s *system, source *host) error
}

var loadSteps = []loadStep{
	{"import", func(s *system, source *host) error { return s.operate(s.hosts[1], "import", dumpOf(source), "--yes") }},
	{"restore", func(s *system, source *host) error {
		return s.operate(s.hosts[1], "restore", dumpOf(source), "--replace", "--yes")
	}},
	{"merge", func(s *system, source *host) error {
		return s.operate(s.hosts[1], "import", dumpOf(source), "--merge", "--yes")
	}},
	{"live", importLive},
}

func dumpOf(server *host) string { return filepath.Join(server.dataDir(), "dump.rdb") }

// importLive moves from a running server.
func importLive(s *system, source *host) error {
	if err := s.operate(s.hosts[1], "import", source.addr, "--flush", "--yes"); err != nil {
		return err
	}
	return s.operate(s.hosts[1], "import", "--switch", "--yes")
}

func (j *importsJob) Measure(r *harness.Run) error {
	only, err := regexp.Compile(j.only)
	if err != nil {
		return err
	}
	if len(j.serverNames) == 0 {
		return errNoServer
	}
	if err := j.openWithOneServer(r); err != nil {
		return err
	}
	fmt.Printf("loading a file into two hosts, while a client of the replica reads and writes; medians of %d rounds\n", j.rounds)
	harness.PrintHead("file/command", "longest wait, ms", "errors", "ms", "ms of "+j.servers[0].name, "ratio")
	for _, file := range importedFiles {
		steps := slices.DeleteFunc(slices.Clone(loadSteps), func(s loadStep) bool { return !only.MatchString(file.name + "/" + s.name) })
		if len(steps) == 0 {
			continue
		}
		if err := j.measureFile(file, steps); err != nil {
			return err
		}
	}
	return nil
}

func (j *importsJob) measureFile(file importedFile, steps []loadStep) error {
	source, err := j.start(j.servers[0], layout{hosts: 1, settings: []string{"--appendonly", "no", "--rdbcompression", "no", "--enable-debug-command", "yes"}})
	if err != nil {
		return err
	}
	defer source.stop()
	c := dial(source.hosts[0].addr)
	defer c.close()
	file.fill(c, j.keys)
	keys := c.do("SAVE", "DBSIZE").Int()
	if c.err != nil {
		return source.explain(c.err)
	}

	measurements := []func() (harness.Figures, error){source.timeLoadAndSync, func() (harness.Figures, error) { return j.timeSteps(source.hosts[0], keys, steps) }}
	figures, err := harness.Interleave(measurements, 0, j.rounds, func(measure func() (harness.Figures, error)) (harness.Figures, error) { return measure() })
	if err != nil {
		return err
	}
	server, lateral := figures[0].Median("time"), figures[1]
	for _, step := range steps {
		took, failed := lateral.Median(step.name+" time"), slices.Max(lateral[step.name+" errors"])
		row := []string{file.name + "/" + step.name, figure(lateral.Median(step.name + " wait")), strconv.Itoa(int(failed)), figure(took), figure(server), harness.Fixed(took/server, 2)}
		j.table = append(j.table, row)
		harness.PrintRow(row...)
	}
	return nil
}

// timeLoadAndSync restarts a single server from its RDB file, and then syncs a new replica. The figure "time" is in ms.
func (s *system) timeLoadAndSync() (harness.Figures, error) {
	restart, err := s.timeRestart()
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := s.addHost(); err != nil {
		return nil, err
	}
	replica := s.hosts[1]
	err = s.await("the sync", func() bool {
		reply, _ := replica.do("INFO replication")
		return reply.Field("master_link_status") == "up"
	})
	took := restart["time"] + harness.Micros(time.Since(began))/1000
	err = s.explain(err)
	replica.process.Kill()
	s.hosts = s.hosts[:1]
	return harness.Figures{"time": took}, errors.Join(err, os.RemoveAll(replica.dir))
}

// timeSteps runs the steps on a new cluster. For each, it returns the "time" and the longest "wait" in ms, and the "errors".
func (j *importsJob) timeSteps(source *host, keys int64, steps []loadStep) (harness.Figures, error) {
	s, err := j.start(j.lateral, layout{hosts: 2, durable: true})
	if err != nil {
		return nil, err
	}
	defer s.stop()
	figures := harness.Figures{}
	for _, step := range steps {
		stopProbing := probe(s.hosts[1])
		began := time.Now()
		err := step.load(s, source)
		figures[step.name+" time"] = harness.Micros(time.Since(began)) / 1000
		longest, failed := stopProbing()
		figures[step.name+" wait"], figures[step.name+" errors"] = harness.Micros(longest)/1000, float64(failed)
		if err != nil {
			return nil, s.explain(err)
		}
		for _, h := range s.hosts {
			if loaded, err := h.do("DBSIZE"); err != nil || loaded.Int() != keys {
				return nil, s.explain(errors.Join(fmt.Errorf("%s has %d keys after %s, want %d", h.name, loaded.Int(), step.name, keys), err))
			}
		}
		s.processes().Settle(10 * time.Second) // the hosts write a snapshot after a load
	}
	return figures, nil
}

// probe keeps reading and writing through a host until stop is called. It leaves no key behind. Each request has its
// own connection, because a live import disconnects the clients when it begins to pass them through.
func probe(h *host) (stop func() (longest time.Duration, failed int)) {
	var stopped atomic.Bool
	var probing sync.WaitGroup
	var longest time.Duration
	var failed int
	probing.Go(func() {
		for ; !stopped.Load(); time.Sleep(20 * time.Millisecond) {
			began := time.Now()
			if _, err := h.do("GET probe", "MULTI", "SET probe 1", "DEL probe", "EXEC"); err != nil {
				failed++
			}
			longest = max(longest, time.Since(began))
		}
	})
	return func() (time.Duration, int) {
		stopped.Store(true)
		probing.Wait()
		return longest, failed
	}
}
