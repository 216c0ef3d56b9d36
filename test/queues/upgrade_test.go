// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package queues

import (
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
	"lateral/internal/testutil/release"
)

// TestQueuesThroughUpgrade upgrades a cluster of the latest release host by host, as the guide does. Each host has a
// worker, which runs all the time, and a producer, which pauses only while its own host restarts.
func TestQueuesThroughUpgrade(t *testing.T) {
	lab.Long(t)
	q, old := asynqQueue(t), release.Latest().Program(t)
	for _, count := range []int{2, 3} {
		t.Run(fmt.Sprint(count, "_hosts_primary_first"), func(t *testing.T) { q.testUpgrade(t, old, count, 0) })
		t.Run(fmt.Sprint(count, "_hosts_primary_last"), func(t *testing.T) { q.testUpgrade(t, old, count, 1) })
	}
}

// testUpgrade upgrades all hosts in turn, starting afterPrimary positions after the primary.
func (q jobQueue) testUpgrade(t *testing.T, old string, count, afterPrimary int) {
	c := process.Start(t, process.Options{Program: old, Hosts: count})
	first := slices.Index(c.Hosts, c.AwaitPrimary()) + afterPrimary
	var hosts []*queueHost
	for i := range count {
		h := &queueHost{Host: c.Hosts[(first+i)%count], cluster: c}
		h.producer, h.input = h.startRole(q, "produce")
		// Shrink the producer's input pipe. At its default size it holds thousands of jobs, which the test would wait for after each restart.
		_, err := unix.FcntlInt(h.input.(*os.File).Fd(), unix.F_SETPIPE_SZ, os.Getpagesize())
		if err != nil {
			t.Fatal(err)
		}
		h.worker, _ = h.startRole(q, "work")
		hosts = append(hosts, h)
	}
	for i, h := range hosts {
		others := slices.Delete(slices.Clone(hosts), i, i+1)
		produceDuring(others, func() {
			before := len(ran(hosts...))
			awaitJobs(t, func() int { return before + 100 - len(ran(hosts...)) })
			h.Program = program.Build(t)
			h.Restart()
		})
		for _, producer := range others {
			awaitJobs(t, func() int { return producer.enqueued - len(accepted(producer)) })
		}
	}
	awaitJobs(t, func() int { return len(without(accepted(hosts...), ran(hosts...))) })
	checkOnce(t, ran(hosts...))
	for _, h := range hosts {
		h.AwaitHealthy()
	}
	t.Logf("%d jobs ran", len(ran(hosts...)))
}

// produceDuring keeps the producers of some hosts busy until a step is over. Their pipes limit the backlog.
func produceDuring(hosts []*queueHost, step func()) {
	var over atomic.Bool
	var feeders sync.WaitGroup
	defer feeders.Wait()
	defer over.Store(true)
	for _, h := range hosts {
		feeders.Go(func() {
			for !over.Load() {
				_, err := io.WriteString(h.input, h.job(h.enqueued)+"\n")
				if err != nil {
					h.T.Errorf("the producer on %s has ended: %v", h.Name, err)
					return
				}
				h.enqueued++
			}
		})
	}
	step()
}
