// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package queues

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

const backlogTimeout = 20 * time.Minute

func awaitSuccess(t *testing.T, p *lab.Proc) {
	t.Helper()
	if err := p.Wait(backlogTimeout); err != nil {
		t.Fatalf("the program failed: %v: %q", err, p.Lines())
	}
}

// stage calls run, and logs its duration and the peak memory of each running service.
func stage(c *process.Cluster, name string, run func()) {
	c.T.Helper()
	began := time.Now()
	run()
	var peaks []int
	for _, h := range c.Hosts {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.Proc.PID))
		if _, rest, runs := strings.Cut(string(status), "VmHWM:"); runs {
			kB, _ := strconv.Atoi(strings.Fields(rest)[0])
			peaks = append(peaks, kB>>10)
		}
	}
	c.T.Logf("%s: %.1f s; peak MiB %v", name, time.Since(began).Seconds(), peaks)
}

func expectNotLogged(c *process.Cluster, texts ...string) {
	c.T.Helper()
	for _, h := range c.Hosts {
		for _, line := range h.Proc.Lines() {
			if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(line, text) }) {
				c.T.Errorf("unexpected log line on %s: %s", h.Name, line)
			}
		}
	}
}

// A large Sidekiq backlog survives a crash, a full sync, and a backup and restore. With
// LATERAL_EXHAUSTIVE it has a million jobs of 1 kB.
//
//ci:large
func TestLargeBacklogOfSidekiq(t *testing.T) {
	lab.Long(t)
	_, source := queuePaths(t)
	jobs := lab.Count(20_000, 1_000_000)
	late := jobs / 10 // jobs enqueued during the new host's full sync
	c := process.Start(t, process.Options{})
	sidekiq := func(h *process.Host, args ...any) *lab.Proc {
		return h.Start("/usr/bin/ruby", append([]string{source + "/backlog.rb"}, strings.Fields(fmt.Sprintln(args...))...)...)
	}
	stage(c, "enqueue", func() { awaitSuccess(t, sidekiq(c.After(c.AwaitPrimary()), "produce", 0, jobs)) })
	stage(c, "kill and restart both", func() {
		for _, h := range c.Hosts {
			h.Pause()
		}
		for _, h := range c.Hosts {
			h.Kill()
		}
		for _, h := range c.Hosts {
			h.Launch()
		}
		for _, h := range c.Hosts {
			h.AwaitReady()
		}
	})
	var added *process.Host
	producer := sidekiq(c.After(c.AwaitPrimary()), "produce", jobs, late, 10_000)
	stage(c, "fill a new host", func() {
		added = c.AddHost()
		added.Boot()
	})
	awaitSuccess(t, producer)
	c.AwaitPrimary()
	expectNotLogged(c, "cannot be sent the rest of the log")
	stage(c, "back up the new host", func() { added.Lateral("backup", added.Path("jobs.rdb")) })
	replica := c.After(c.AwaitPrimary())
	replica.Client().Expect("OK", "FLUSHALL")
	stage(c, "restore", func() { replica.Lateral("import", added.Path("jobs.rdb"), "--flush", "--yes") })
	stage(c, "run", func() { awaitNumbered(t, jobs+late, sidekiq(c.Hosts[0], "work"), sidekiq(added, "work")) })
	replica.Client().Expect("#0", "LLEN", "queue:default")
}

// awaitNumbered waits until the workers have run each job once.
func awaitNumbered(t *testing.T, jobs int, workers ...*lab.Proc) {
	ran, read, left := make([]bool, jobs), make([]int, len(workers)), jobs
	awaitJobs(t, func() int {
		time.Sleep(time.Second) // poll rarely, because Lines copies the whole output
		for i, w := range workers {
			for _, line := range w.Lines()[read[i]:] {
				read[i]++
				n, err := strconv.Atoi(strings.TrimPrefix(line, "ran "))
				if err != nil {
					t.Log(line)
					continue
				}
				if ran[n] {
					t.Fatalf("job %d has run twice", n)
				}
				ran[n] = true
				left--
			}
		}
		return left
	})
}

// BullMQ completes jobs whose large results accumulate in its event stream. LATERAL_EXHAUSTIVE raises
// the count to 20,000 jobs.
//
//ci:large
func TestLargeResultsOfBullMQ(t *testing.T) {
	lab.Long(t)
	packages, source := queuePaths(t)
	c := process.Start(t, process.Options{})
	primary := c.AwaitPrimary()
	jobs := strconv.Itoa(lab.Count(1000, 20_000))
	stage(c, jobs+" jobs", func() {
		awaitSuccess(t, c.After(primary).Start("env", "NODE_PATH="+packages+"/node/node_modules", "node", source+"/results.js", jobs))
	})
	client := primary.Client()
	client.Expect("#0", "EXISTS", "bull:jobs:wait", "bull:jobs:active", "bull:jobs:failed")
	if last := client.Words("XREVRANGE bull:jobs:events + - COUNT 3"); len(last) < 100_000 {
		t.Errorf("the last events have no result: %s", last)
	}
}

// A very large string survives replication, a crash, and a backup and restore. It has 80 MiB, or 512
// MiB with LATERAL_EXHAUSTIVE.
//
//ci:large
func TestLargeString(t *testing.T) {
	lab.Long(t)
	c := process.Start(t, process.Options{})
	primary := c.AwaitPrimary()
	replica := c.After(primary)
	value := strings.Repeat("0123456789abcdef", lab.Count(80, 512)<<16)
	expect := func(h *process.Host, command string) {
		if got := h.Client().Do(command, "k"); got != value {
			t.Fatalf("%s on %s: %d bytes: %.100q", command, h.Name, len(got), got)
		}
	}
	stage(c, "SET on the primary", func() { primary.Client().Expect("OK", "SET", "k", value) })
	stage(c, "GETDEL on the other host", func() { expect(replica, "GETDEL") })
	stage(c, "SET on the other host", func() { replica.Client().Expect("OK", "SET", "k", value) })
	expectNotLogged(c, "writes continue without", "a full sync")
	primary.Kill()
	replica.Kill()
	primary.Launch()
	replica.Boot()
	c.AwaitPrimary()
	expect(primary, "GET")
	stage(c, "backup", func() { replica.Lateral("backup", replica.Path("k.rdb")) })
	stage(c, "restore", func() { replica.Lateral("import", replica.Path("k.rdb"), "--flush", "--yes") })
	expect(replica, "GET")
}
