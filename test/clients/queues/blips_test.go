// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package queues

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

// TestQueuesThroughBlips repeatedly partitions two hosts for up to 20 seconds. Each has a producer and a worker, and every accepted job must run.
func TestQueuesThroughBlips(t *testing.T) {
	lab.Long(t)
	packages, source := queuePaths(t)
	for _, q := range []jobQueue{
		{name: "bullmq", command: []string{"NODE_PATH=" + packages + "/node/node_modules", "node", source + "/jobs.js", "bullmq"}},
		{name: "sidekiq", command: []string{"/usr/bin/ruby", source + "/jobs.rb"}},
	} {
		t.Run(q.name, func(t *testing.T) {
			t.Parallel()
			q.testBlips(t)
		})
	}
}

func (q jobQueue) testBlips(t *testing.T) {
	a, b := q.start(t)
	produce := func(seconds int) {
		for range 10 * seconds {
			a.enqueue(1)
			b.enqueue(1)
			time.Sleep(100 * time.Millisecond)
		}
	}
	produce(2)
	for _, seconds := range []int{1, 2, 3, 5, 10, 20} {
		a.cluster.Isolate(a.Host)
		produce(seconds)
		a.cluster.Heal()
		produce(4)
	}
	for _, h := range []*queueHost{a, b} {
		h.producer.WaitLine("accepted "+h.job(h.enqueued-1), lab.MaxWait)
	}
	// BullMQ takes up to a minute to reassign a stalled job.
	lab.Eventually(t, 2*lab.MaxWait, func() error {
		if lost := without(accepted(a, b), ran(a, b)); len(lost) > 0 {
			return fmt.Errorf("%d accepted jobs have not run: %v", len(lost), lost)
		}
		return nil
	})
	if len(accepted(a)) != a.enqueued || len(ran(b)) == 0 {
		t.Errorf("the primary has accepted %d of %d jobs, and the other host has run %d", len(accepted(a)), a.enqueued, len(ran(b)))
	}
	t.Logf("%d of %d jobs were accepted; the primary's worker ran %d, the other %d", len(accepted(a, b)), a.enqueued+b.enqueued, len(ran(a)), len(ran(b)))
	runs := ran(a, b)
	if q.name == "sidekiq" { // allow duplicates from the replica, because Sidekiq resends a job after 5 s without a reply
		runs = without(runs, accepted(b))
	}
	checkOnce(t, runs)
}
