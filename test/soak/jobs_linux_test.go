// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// The job libraries. Each job's name starts with the name of its library.
const (
	sidekiq = "Sidekiq"
	bullMQ  = "BullMQ"
)

// jobLock is the lockDuration in bullmq.js. BullMQ reruns a job if its worker cannot renew the lock for this long.
const jobLock = 10 * time.Second

// A jobLedger tracks the jobs of the current step. Each accepted job must run once, with two
// exceptions that also apply on Redis. Sidekiq may lose the job that it is fetching when its
// connection breaks. BullMQ may repeat the jobs that it is adding and running when its host fails.
type jobLedger struct {
	mu            sync.Mutex
	accepted      map[string]bool // every submitted job; true once it was acknowledged
	runs          map[string]int
	outages       int  // the number of host outages
	brokenFetches int  // the number of Sidekiq fetches that lost their connection
	rough         bool // a fault may have lost the reply to an executed command

	pardoned              map[string]bool // jobs of the last step that had not run; a slow worker may still report them
	total, lost, repeated int             // of the whole run
}

func (l *jobLedger) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.runs == nil {
		l.accepted, l.runs = map[string]bool{}, map[string]int{}
	}
	f()
}

func (l *jobLedger) expectOutage()      { l.change(func() { l.outages++ }) }
func (l *jobLedger) expectLostAnswers() { l.change(func() { l.rough = true }) }

func (l *jobLedger) offer(job string, add func() error) error {
	l.change(func() { l.accepted[job] = false })
	err := add()
	l.change(func() { l.accepted[job] = err == nil })
	return err
}

// event records a worker's output line: "ran JOB", or "broken" if a fetch lost its connection.
func (l *jobLedger) event(kind, job string) {
	l.change(func() {
		switch {
		case kind == "broken":
			l.brokenFetches++
		case l.pardoned[job]:
			delete(l.pardoned, job)
		default:
			l.runs[job]++
		}
	})
}

// close checks that faults explain all lost and repeated jobs, and if so resets the ledger for the
// next step. The queues must be empty.
func (l *jobLedger) close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var lost, repeated []string
	unseen := map[string]bool{}
	for job, accepted := range l.accepted {
		unseen[job] = l.runs[job] == 0
		if accepted && l.runs[job] == 0 {
			lost = append(lost, job)
		}
	}
	for job, runs := range l.runs {
		if _, offered := l.accepted[job]; !offered {
			return fmt.Errorf("%s has run, but is no job of this step", job)
		}
		repeated = append(repeated, slices.Repeat([]string{job}, runs-1)...)
	}
	mayLose := 0
	if l.rough {
		mayLose = l.brokenFetches
	}
	if !explained(lost, sidekiq, mayLose) || !explained(repeated, bullMQ, 2*l.outages) {
		return fmt.Errorf("%v have not run and %v were repeated, with %d outages and %d fetches in doubt", lost, repeated, l.outages, mayLose)
	}
	l.total, l.lost, l.repeated = l.total+len(l.runs), l.lost+len(lost), l.repeated+len(repeated)
	l.pardoned = unseen
	l.accepted, l.runs, l.outages, l.brokenFetches, l.rough = nil, nil, 0, 0, false
	return nil
}

// explained reports whether all jobs belong to library and their number does not exceed most.
func explained(jobs []string, library string, most int) bool {
	return len(jobs) <= most && !slices.ContainsFunc(jobs, func(job string) bool { return !strings.HasPrefix(job, library) })
}

func (l *jobLedger) summary() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("%d jobs, %d lost with a connection of Sidekiq, %d repeated by BullMQ after an outage", l.total, l.lost, l.repeated)
}

// runJobs starts the producer and the workers of a library.
func (c *client) runJobs(pause time.Duration, interpreter, script string) {
	queue := c.startProgram(interpreter, script, c.jobs.event)
	c.repeat(pause, func() error {
		job := fmt.Sprint(c.name, "-", c.host.Name, "-", c.serial.Add(1))
		return c.jobs.offer(job, func() error {
			_, err := queue.ask(job)
			return err
		})
	}, func() {})
}

// drainJobs waits until the queues are empty and all jobs are accounted for. The producers must be
// paused.
func (s *soak) drainJobs() {
	s.T.Helper()
	s.awaitEmptyQueues()
	s.eventually(s.traffic.jobs.close) // a worker may not have reported its job yet
}

func (s *soak) awaitEmptyQueues() {
	s.T.Helper()
	s.use(s.anyOf(s.withRole(full)), mainDB, func(ctx context.Context, conn *redis.Client) error {
		s.eventually(func() error {
			tx := conn.TxPipeline()
			queued, waiting, active := tx.LLen(ctx, "queue:default"), tx.LLen(ctx, "bull:jobs:wait"), tx.LLen(ctx, "bull:jobs:active")
			_, err := tx.Exec(ctx)
			if err != nil {
				s.T.Errorf("%s: the lengths of the queues: %v", stamp(), err)
			}
			if queued.Val()+waiting.Val()+active.Val() > 0 {
				return fmt.Errorf("jobs are left: %v, %v, %v", queued, waiting, active)
			}
			return nil
		})
		return nil
	})
}
