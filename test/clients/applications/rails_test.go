// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package applications

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
)

const (
	ruby           = "/usr/bin/ruby" // only Debian's interpreter finds Debian's libraries
	sidekiqThreads = 2
)

// A Rails application with sessions, a cache and Sidekiq survives the loss of any machine. All its
// Redis clients wait 1 second for a reply.
//
// Every write enqueues two jobs. The queue "backlog" has no worker until the end, so its jobs are in
// Lateral during the power failures, and every one of them must run. The queue "default" has a worker
// on each host. Sidekiq loses the job that each thread of a dead worker had taken, so that many jobs
// may be missing, but only among the jobs that were unfinished when the power failed. A job that is
// enqueued afterwards must run, even if the dead worker had been waiting for one.
func TestRails(t *testing.T) {
	lab.Long(t)
	if exec.Command(ruby, "-e", "gem 'railties'; gem 'puma'; gem 'sidekiq'; gem 'redis-actionpack'").Run() != nil {
		lab.Missing(t, "needs the packages ruby-railties, puma, ruby-sidekiq and ruby-redis-actionpack")
	}
	r := &rails{script: source(t, "rails/notes.rb"), writes: map[string]write{}}
	s := newSite(t)
	s.afterPowerLoss = r.recordUnfinishedJobs
	s.serve(r)
	s.survivePowerFailures()
	s.expectKeys("0", "session:*")

	backlogWorker := r.startWorker(s.machines[s.cluster.Hosts[0].Name], "backlog")
	r.awaitJobs(t, "backlog", []*lab.Proc{backlogWorker}, nil)
	r.awaitJobs(t, "default", r.workers, r.unfinishedJobs)
}

// A rails is the application in the directory rails. A job is identified by the note that caused it.
type rails struct {
	notesAPI
	script string

	workers        []*lab.Proc // of the queue "default", including dead workers
	unfinishedJobs [][]string  // for each power failure of a host
	lastStart      time.Time   // when the application last started on a host

	mu     sync.Mutex
	writes map[string]write // by note
}

// A write is a request that enqueues jobs.
type write struct {
	began        time.Time
	acknowledged bool
}

func (r *rails) start(m *machine) {
	r.lastStart = time.Now()
	m.launch([]string{"RAILS_ENV=production"}, ruby, r.script, "web", webPort)
	r.workers = append(r.workers, r.startWorker(m, "default"))
}

func (r *rails) startWorker(m *machine, queue string) *lab.Proc {
	return m.launch([]string{"RAILS_ENV=production", "SIDEKIQ_THREADS=" + strconv.Itoa(sidekiqThreads)}, ruby, r.script, "work", queue)
}

func (r *rails) writeNote(v *visitor, note string) error {
	began := time.Now()
	record := func(acknowledged bool) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.writes[note] = write{began, acknowledged}
	}
	record(false)
	err := r.notesAPI.writeNote(v, note)
	record(err == nil)
	return err
}

// recordUnfinishedJobs records the jobs that the worker of a dead machine may have taken.
func (r *rails) recordUnfinishedJobs(dead *machine) {
	r.mu.Lock()
	defer r.mu.Unlock()
	runs := countRuns(r.workers)
	var unfinished []string
	for job, w := range r.writes {
		// A job that has been missing since an earlier power failure gets no second excuse.
		if runs[job] == 0 && w.began.After(r.lastStart) && w.began.Before(dead.frozenAt) {
			unfinished = append(unfinished, job)
		}
	}
	r.unfinishedJobs = append(r.unfinishedJobs, unfinished)
}

// awaitJobs waits until the workers have run the job of every acknowledged write, and checks that
// no job ran twice. From each list in unfinishedJobs, one job per Sidekiq thread may be missing.
func (r *rails) awaitJobs(t *testing.T, queue string, workers []*lab.Proc, unfinishedJobs [][]string) {
	t.Helper()
	var runs map[string]int
	var diedWithWorker []string
	lab.Eventually(t, lab.MaxWait, func() error {
		runs, diedWithWorker = countRuns(workers), nil
		missing := map[string]bool{}
		for job, w := range r.writes {
			if w.acknowledged && runs[job] == 0 {
				missing[job] = true
			}
		}
		for _, jobs := range unfinishedJobs {
			excuses := sidekiqThreads
			for _, job := range jobs {
				if missing[job] && excuses > 0 {
					excuses--
					delete(missing, job)
					diedWithWorker = append(diedWithWorker, job)
				}
			}
		}
		if len(missing) > 0 {
			return fmt.Errorf("queue %s: %d acknowledged jobs have not run: %q", queue, len(missing), slices.Sorted(maps.Keys(missing)))
		}
		return nil
	})
	for job, count := range runs {
		if count > 1 {
			t.Errorf("queue %s: job %s ran %d times, want once", queue, job, count)
		}
	}
	t.Logf("queue %s: %d jobs ran, and %d died with their worker %q", queue, len(runs), len(diedWithWorker), diedWithWorker)
}

// countRuns returns how often the workers have reported each job.
func countRuns(workers []*lab.Proc) map[string]int {
	runs := map[string]int{}
	for _, worker := range workers {
		for _, line := range worker.Lines() {
			if job, ok := strings.CutPrefix(line, "ran "); ok {
				runs[job]++
			}
		}
	}
	return runs
}
