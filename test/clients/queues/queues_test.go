// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package queues

import (
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// A jobQueue is a library with its default settings. Its program in the directory apps gets "produce"
// or "work" as its last argument, and prints "ready". A producer then enqueues each line of its input
// and prints "accepted LINE". A worker prints "ran LINE".
type jobQueue struct {
	name      string
	command   []string
	fast      bool // one worker could do a small number of jobs before the other polls again
	broadcast bool // every worker gets every job

	// reserved is a Lua expression that lists the jobs which workers have taken but not finished.
	// The libraries take between 30 seconds and an hour to retry the jobs of a dead worker.
	reserved string
	// unreserved is how many jobs a worker may hold that Redis has no copy of.
	unreserved int

	// stream and group are set if the library uses a consumer group. Its program then has two more roles:
	// "hold" prints "took LINE" and never finishes the job, and "claim" is a worker that takes over jobs
	// which have been pending for a second.
	stream, group string
}

func (q jobQueue) jobs() int {
	if q.fast || lab.Exhaustive() {
		return 10_000
	}
	return 1000
}

// reservedScript has the functions that jobQueue.reserved may use.
const reservedScript = `
local call = redis.call
local function each(list, f)
	local results = {}
	for _, item in ipairs(list) do table.insert(results, f(item) or '') end
	return results
end
local function fields(hash, ids)
	return each(ids, function(id) return call('HGET', hash, id) end)
end
local function hashes(prefix, ids, field)
	return each(ids, function(id) return call('HGET', prefix .. id, field) end)
end
local function pending(stream, group)
	return each(call('XPENDING', stream, group, '-', '+', 100000), function(p)
		return table.concat(call('XRANGE', stream, p[1], p[1])[1][2])
	end)
end
return `

func withGroup(name string, command []string, stream, group string) jobQueue {
	reserved := fmt.Sprintf("pending(%q, %q)", stream, group)
	return jobQueue{name: name, command: command, reserved: reserved, stream: stream, group: group}
}

// queuePaths returns the directories of the libraries and of the programs.
func queuePaths(t *testing.T) (packages, source string) {
	packages = lab.Tool(t, "queues")
	if _, err := os.Stat(packages + "/py/taskiq"); err != nil {
		lab.Missing(t, "needs the job queues that .ci/run install provides")
	}
	return packages, filepath.Join(lab.Root(t), "test/clients/queues/apps")
}

// asynqQueue builds the test program for asynq, the only job library here that needs nothing but Go modules.
func asynqQueue(t *testing.T) jobQueue {
	source, program := filepath.Join(lab.Root(t), "test/clients/queues/apps/asynq"), filepath.Join(t.TempDir(), "asynq")
	out, err := exec.Command("go", "build", "-C", source, "-o", program, ".").CombinedOutput()
	if err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	return jobQueue{name: "asynq", command: []string{program}, fast: true,
		reserved: `hashes('asynq:{default}:t:', call('LRANGE', 'asynq:{default}:active', 0, -1), 'msg')`}
}

func jobQueues(t *testing.T) []jobQueue {
	packages, source := queuePaths(t)
	python := func(dir, name string) []string {
		return []string{"PYTHONPATH=" + filepath.Join(packages, dir), "python3", "-B", source + "/jobs.py", name}
	}
	node := func(name string) []string {
		return []string{"NODE_PATH=" + packages + "/node/node_modules", "node", source + "/jobs.js", name}
	}
	return []jobQueue{
		{name: "laravel", command: []string{"php", source + "/jobs.php"},
			reserved: `call('ZRANGE', 'queues:default:reserved', 0, -1)`},
		{name: "bull", command: node("bull"),
			reserved: `hashes('bull:jobs:', call('LRANGE', 'bull:jobs:active', 0, -1), 'data')`},
		{name: "bee-queue", command: node("bee-queue"),
			reserved: `fields('bq:jobs:jobs', call('LRANGE', 'bq:jobs:active', 0, -1))`},
		asynqQueue(t),
		// A killed Celery worker can lose two jobs: one popped but not yet reserved, and one released but not yet run.
		{name: "celery", command: python("py", "celery"), reserved: `call('HVALS', 'unacked')`, unreserved: 2},
		{name: "huey", command: python("py", "huey"), fast: true, reserved: `{}`, unreserved: 1},
		{name: "arq", command: python("arq", "arq"),
			reserved: `each(call('KEYS', 'arq:in-progress:*'), function(key)
				return call('GET', 'arq:job:' .. key:match('[^:]*$'))
			end)`},
		{name: "dramatiq", command: python("py", "dramatiq"),
			reserved: `each(call('KEYS', 'dramatiq:__acks__.*'), function(key)
				return table.concat(fields('dramatiq:default.msgs', call('SMEMBERS', key)))
			end)`},
		{name: "socket.io", command: node("socket.io"), reserved: `{}`, broadcast: true},
		withGroup("symfony", []string{"php", source + "/messenger.php"}, "messages", "symfony"),
		withGroup("faststream", python("py", "faststream"), "jobs", "workers"),
		withGroup("taskiq", python("py", "taskiq"), "taskiq", "taskiq"),
	}
}

// TestJobQueues runs a producer and a worker on each of two hosts, in database 0 of the default cluster.
func TestJobQueues(t *testing.T) {
	lab.Long(t)
	for _, q := range jobQueues(t) {
		t.Run(q.name, func(t *testing.T) {
			t.Run("race", q.testRace)
			t.Run("kill", q.testKill)
			if q.group != "" {
				t.Run("claim", q.testClaim)
			}
		})
	}
}

func (q jobQueue) testRace(t *testing.T) {
	a, b := q.start(t)
	jobs := q.jobs()
	began := time.Now()
	a.enqueue(jobs / 2)
	b.enqueue(jobs / 2)
	groups := [][]*queueHost{{a, b}} // each group must run every job once
	if q.broadcast {
		groups = [][]*queueHost{{a}, {b}}
	}
	for _, workers := range groups {
		awaitJobs(t, func() int { return jobs - len(accepted(a, b)) })
		awaitJobs(t, func() int { return len(without(accepted(a, b), ran(workers...))) })
		checkOnce(t, ran(workers...))
	}
	t.Logf("%d jobs in %v; the primary's worker ran %d, the other %d", jobs, time.Since(began), len(ran(a)), len(ran(b)))
}

// testKill kills the primary, and the producer and the worker of its host, while all are busy.
func (q jobQueue) testKill(t *testing.T) {
	killed, survivor := q.start(t)
	quarter := q.jobs() / 4
	killed.enqueue(quarter)
	survivor.enqueue(quarter)
	awaitJobs(t, func() int { return quarter - len(ran(killed, survivor)) })
	awaitJobs(t, func() int { return quarter - len(accepted(killed)) })
	killed.enqueue(quarter)
	survivor.enqueue(quarter)
	killed.producer.WaitLine("accepted "+killed.job(quarter+quarter/10), lab.MaxWait)
	killed.worker.Signal(syscall.SIGSTOP) // pause the worker and the producer first, or they may exit when their connections close
	killed.producer.Signal(syscall.SIGSTOP)
	killed.Kill()
	killed.worker.Kill()
	killed.producer.Kill()
	ranBefore := len(ran(killed, survivor))

	workers := []*queueHost{killed, survivor}
	if q.broadcast {
		workers = workers[1:]
	}
	missing := func() jobCounts { return without(accepted(killed, survivor), ran(workers...)) }
	conn := survivor.Host.GoRedis(0)
	defer conn.Close()
	awaitJobs(t, func() int { return 2*quarter - len(accepted(survivor)) })
	awaitJobs(t, func() int { return len(without(missing(), q.reservedJobs(t, conn))) - q.unreserved })
	// A job that the killed worker has run but not reported may run again on the other host.
	checkOnce(t, ran(killed))
	checkOnce(t, ran(survivor))
	t.Logf("%d jobs accepted; %d ran before the kill; %d have not run, and %d are reserved",
		len(accepted(killed, survivor)), ranBefore, len(missing()), len(q.reservedJobs(t, conn)))
}

// testClaim kills the primary and a worker in the middle of a job. A worker on the other host must claim the pending stream entry and run it once.
func (q jobQueue) testClaim(t *testing.T) {
	killed, survivor := startQueueHosts(t)
	killed.worker, _ = killed.startRole(q, "hold")
	survivor.producer, survivor.input = survivor.startRole(q, "produce")
	killed.worker.WaitLine("ready", lab.MaxWait)
	survivor.enqueue(1)
	held := survivor.job(0)
	killed.worker.WaitLine("took "+held, lab.MaxWait)
	killed.worker.Kill()
	killed.Kill()

	conn := survivor.Host.GoRedis(0)
	defer conn.Close()
	lab.Eventually(t, lab.MaxWait, func() error {
		wanted := redis.XPendingExtArgs{Stream: q.stream, Group: q.group, Idle: time.Second, Start: "-", End: "+", Count: 2}
		idle, err := conn.XPendingExt(t.Context(), &wanted).Result()
		if len(idle) != 1 {
			return fmt.Errorf("idle entries: %v, %v", idle, err)
		}
		return nil
	})
	survivor.worker, _ = survivor.startRole(q, "claim")
	survivor.enqueue(1) // taskiq claims only after it has read a job
	survivor.worker.WaitLine("ran "+held, lab.MaxWait)
	awaitJobs(t, func() int { return q.reservedJobs(t, conn)[held] })
	checkOnce(t, ran(survivor))
}

var jobName = regexp.MustCompile(`job-oxgw\d\d-\d{5}`)

func (q jobQueue) reservedJobs(t *testing.T, conn *redis.Client) jobCounts {
	t.Helper()
	payloads, err := conn.Eval(t.Context(), reservedScript+q.reserved, nil).StringSlice()
	if err != nil {
		t.Fatal(err)
	}
	jobs := jobCounts{}
	for _, name := range jobName.FindAllString(strings.Join(payloads, " "), -1) {
		jobs[name]++
	}
	return jobs
}

// A queueHost has a service, a producer and a worker.
type queueHost struct {
	*process.Host
	cluster          *process.Cluster
	producer, worker *lab.Proc
	input            io.Writer // of the producer
	enqueued         int
}

func startQueueHosts(t *testing.T) (primary, replica *queueHost) {
	c := process.Start(t, process.Options{})
	first := c.AwaitPrimary()
	return &queueHost{Host: first, cluster: c}, &queueHost{Host: c.After(first), cluster: c}
}

func (q jobQueue) start(t *testing.T) (primary, replica *queueHost) {
	primary, replica = startQueueHosts(t)
	for _, h := range []*queueHost{primary, replica} {
		h.producer, h.input = h.startRole(q, "produce")
		h.worker, _ = h.startRole(q, "work")
	}
	for _, p := range []*lab.Proc{primary.producer, primary.worker, replica.producer, replica.worker} {
		p.WaitLine("ready", lab.MaxWait)
	}
	return primary, replica
}

func (h *queueHost) startRole(q jobQueue, role string) (*lab.Proc, io.Writer) {
	cmd := exec.Command("env", append(slices.Clone(q.command), role)...)
	input, err := cmd.StdinPipe()
	if err != nil {
		h.T.Fatal(err)
	}
	p, err := h.StartCmd(cmd)
	if err != nil {
		h.T.Fatal(err)
	}
	return p, input
}

func (h *queueHost) job(n int) string { return fmt.Sprintf("job-%s-%05d", h.Name, n) }

// enqueue returns at once, so that the producers of both hosts start together.
func (h *queueHost) enqueue(jobs int) {
	var lines strings.Builder
	for range jobs {
		lines.WriteString(h.job(h.enqueued) + "\n")
		h.enqueued++
	}
	go io.WriteString(h.input, lines.String()) // a write error shows up as jobs that were never accepted
}

type jobCounts map[string]int

func (c jobCounts) addLines(p *lab.Proc, prefix string) {
	for _, line := range p.Lines() {
		if name, ok := strings.CutPrefix(line, prefix); ok {
			c[name]++
		}
	}
}

func accepted(hosts ...*queueHost) jobCounts {
	jobs := jobCounts{}
	for _, h := range hosts {
		jobs.addLines(h.producer, "accepted ")
	}
	return jobs
}

func ran(hosts ...*queueHost) jobCounts {
	jobs := jobCounts{}
	for _, h := range hosts {
		jobs.addLines(h.worker, "ran ")
	}
	return jobs
}

func without(jobs, others jobCounts) jobCounts {
	maps.DeleteFunc(jobs, func(name string, _ int) bool { return others[name] > 0 })
	return jobs
}

// awaitJobs waits until no job is outstanding. Its timeout restarts after every 200 completed jobs.
func awaitJobs(t *testing.T, outstanding func() int) {
	t.Helper()
	for least := outstanding(); least > 0; {
		goal := max(least-200, 0)
		lab.Eventually(t, lab.MaxWait, func() error {
			least = outstanding()
			if least > goal {
				return fmt.Errorf("%d jobs are outstanding", least)
			}
			return nil
		})
		time.Sleep(100 * time.Millisecond) // counting takes processor time from the workers
	}
}

func checkOnce(t *testing.T, jobs jobCounts) {
	t.Helper()
	maps.DeleteFunc(jobs, func(_ string, runs int) bool { return runs == 1 })
	if len(jobs) > 0 {
		t.Errorf("%d jobs ran more than once: %v", len(jobs), jobs)
	}
}

// Celery can return a 20 MB result. It stores and publishes the result in one transaction, and the
// caller waits for the message.
func TestQueuesReturnLargeResults(t *testing.T) {
	const limitMiB = 512
	lab.Long(t)
	packages, source := queuePaths(t)
	c := process.Start(t, process.Options{})
	for _, h := range c.Hosts {
		h.Client().Run(fmt.Sprintf("CONFIG SET maxmemory %dmb", limitMiB))
	}
	celery := []string{"PYTHONPATH=" + packages + "/py", "python3", "-B", source + "/large_result.py"}
	for _, h := range c.Hosts {
		worker, err := h.StartCmd(exec.Command("env", append(celery, "work")...))
		if err != nil {
			t.Fatal(err)
		}
		output, err := c.After(h).Command("env", append(celery, "call")...).CombinedOutput()
		if !strings.Contains(string(output), "returned 20000000") {
			t.Errorf("Celery did not return the 20 MB result: %v: %.1000s", err, output)
		}
		worker.Kill()
	}
	c.CheckPeaks(t, limitMiB)
}
