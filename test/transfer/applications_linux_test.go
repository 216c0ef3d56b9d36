// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/testutil/lab"
	"lateral/internal/transfer/respclient"
)

// An endpoint is what an application is configured with.
type endpoint struct {
	addr, password string
	tls            *tls.Config // may be nil
	isSentinel     bool        // addr is a Sentinel, which is asked for the master
}

func (e *endpoint) connect() (*respclient.Conn, error) {
	raw, err := net.Dial("tcp", e.addr)
	if err != nil {
		return nil, err
	}
	if e.isSentinel {
		defer raw.Close()
		reply, err := respclient.New(raw, maxWait).Do("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
		if len(reply.Items) != 2 {
			return nil, fmt.Errorf("the Sentinel knows no master: %v", err)
		}
		return (&endpoint{addr: net.JoinHostPort(reply.Items[0].Text, reply.Items[1].Text), password: e.password}).connect()
	}
	if e.tls != nil {
		raw = tls.Client(raw, e.tls)
	}
	conn := respclient.New(raw, maxWait)
	if e.password != "" {
		_, err = conn.Do("AUTH", e.password)
	}
	if err != nil {
		conn.Close()
	}
	return conn, err
}

// An application repeats a piece of work, and reconnects after each failure.
type application struct {
	endpoint atomic.Pointer[endpoint]
	work     func(*respclient.Conn) error
	rounds   atomic.Int64 // completed pieces of work
}

func (a *application) run(ctx context.Context) {
	for ; ctx.Err() == nil; sleep.For(ctx, 20*time.Millisecond) {
		used := a.endpoint.Load()
		conn, err := used.connect()
		if err != nil {
			continue
		}
		stop := context.AfterFunc(ctx, conn.Close)
		for a.endpoint.Load() == used && a.work(conn) == nil {
			a.rounds.Add(1)
			sleep.For(ctx, 10*time.Millisecond)
		}
		stop()
		conn.Close()
	}
}

// A site runs two applications of each kind on one database, and records what they are told.
type site struct {
	t            *testing.T
	applications []*application
	forgotten    application // counts at the first endpoint, is never moved, and need not make progress
	stop         func()

	mu       sync.Mutex
	numbers  []int64        // the replies to INCR
	attempts int64          // the INCR requests that were sent
	pushed   []string       // the jobs whose push was acknowledged
	taken    map[string]int // how often each job was delivered
	holders  atomic.Int64   // the applications that hold the lock
	lastID   atomic.Int64
}

func startSite(t *testing.T, first *endpoint) *site {
	s := &site{t: t, taken: map[string]int{}}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	s.stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(s.stop)
	s.forgotten.work = s.count
	s.forgotten.endpoint.Store(first)
	running.Go(func() { s.forgotten.run(ctx) })
	for range 2 {
		for _, work := range []func(*respclient.Conn) error{s.count, s.locker(), s.push, s.takeJob, s.publish, s.subscriber()} {
			a := &application{work: work}
			a.endpoint.Store(first)
			s.applications = append(s.applications, a)
			running.Go(func() { a.run(ctx) })
		}
	}
	return s
}

func (s *site) record(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *site) newID() string { return strconv.FormatInt(s.lastID.Add(1), 10) }

func (s *site) count(c *respclient.Conn) error {
	s.record(func() { s.attempts++ })
	reply, err := c.Do("INCR", "counter")
	if err == nil {
		s.record(func() { s.numbers = append(s.numbers, reply.Int()) })
	}
	return err
}

// locker returns work that takes and releases a lock. The lock has no TTL, so a lost release stops all progress.
func (s *site) locker() func(*respclient.Conn) error {
	const release = "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end"
	owner := s.newID()
	return func(c *respclient.Conn) error {
		for {
			// Release first, in case the reply to the previous attempt was lost.
			if _, err := c.Do("EVAL", release, "1", "lock", owner); err != nil {
				return err
			}
			reply, err := c.Do("SET", "lock", owner, "NX")
			if err != nil {
				return err
			}
			if !reply.Null() {
				break
			}
			time.Sleep(5 * time.Millisecond)
		}
		if s.holders.Add(1) > 1 {
			s.t.Error("two applications hold the lock")
		}
		c.Do("PING") // some work under the lock
		s.holders.Add(-1)
		_, err := c.Do("EVAL", release, "1", "lock", owner)
		return err
	}
}

func (s *site) push(c *respclient.Conn) error {
	job := s.newID()
	_, err := c.Do("LPUSH", "jobs", job)
	if err == nil {
		s.record(func() { s.pushed = append(s.pushed, job) })
	}
	return err
}

// takeJob moves a job to the list "taken", which shows the jobs whose worker has lost its connection.
func (s *site) takeJob(c *respclient.Conn) error {
	reply, err := c.Do("BRPOPLPUSH", "jobs", "taken", "0")
	if err == nil {
		s.record(func() { s.taken[reply.Text]++ })
	}
	return err
}

func (s *site) publish(c *respclient.Conn) error {
	_, err := c.Do("PUBLISH", "news", s.newID())
	return err
}

// subscriber returns work that waits for a message.
func (s *site) subscriber() func(*respclient.Conn) error {
	var subscribed *respclient.Conn
	seen := map[string]bool{}
	return func(c *respclient.Conn) error {
		if subscribed != c {
			if _, err := c.Do("SUBSCRIBE", "news"); err != nil {
				return err
			}
			subscribed = c
		}
		for {
			message, err := c.Reply()
			if err != nil {
				return err
			}
			words := message.Texts()
			if len(words) != 3 || seen[words[2]] {
				s.t.Errorf("a subscriber got %q, want a new message", words)
				return nil
			}
			seen[words[2]] = true
			if c.Buffered() == 0 {
				return nil
			}
		}
	}
}

// awaitProgress waits until every application has done more work.
func (s *site) awaitProgress() {
	s.t.Helper()
	var goals []int64
	for _, a := range s.applications {
		goals = append(goals, a.rounds.Load()+3)
	}
	lab.Eventually(s.t, maxWait, func() error {
		for i, a := range s.applications {
			if a.rounds.Load() < goals[i] {
				return fmt.Errorf("application %d makes no progress at %s", i, a.endpoint.Load().addr)
			}
		}
		return nil
	})
}

// verify stops the applications, and compares what they were told with the keys. If no reply can have been
// lost in a crash, every request that ran must also have been answered.
func (s *site) verify(c *client, crashed bool) {
	s.stop()
	// Stopping has cut off at most one request of each of two applications.
	const cutOff = 2
	slices.Sort(s.numbers)
	counter, last := c.do("GET", "counter").Int(), s.numbers[len(s.numbers)-1]
	if distinct := len(slices.Compact(slices.Clone(s.numbers))); distinct != len(s.numbers) || counter < last || counter > s.attempts {
		s.t.Errorf("%d of %d numbers are distinct, the highest is %d, and the counter is %d after %d requests", distinct, len(s.numbers), last, counter, s.attempts)
	}
	if unanswered := counter - int64(len(s.numbers)); !crashed && unanswered > cutOff {
		s.t.Errorf("%d increments ran without a reply, want at most %d", unanswered, cutOff)
	}
	lists := c.do("EVAL", "return {redis.call('LRANGE', 'jobs', 0, -1), redis.call('LRANGE', 'taken', 0, -1)}", "0").Items
	stored, undelivered := map[string]int{}, 0
	for _, job := range slices.Concat(lists[0].Texts(), lists[1].Texts()) {
		stored[job]++
	}
	for _, job := range lists[1].Texts() {
		if s.taken[job] == 0 {
			undelivered++
		}
	}
	for _, job := range s.pushed {
		if stored[job] != 1 || s.taken[job] > 1 {
			s.t.Fatalf("job %s is stored %d times and was delivered %d times, want once", job, stored[job], s.taken[job])
		}
	}
	if !crashed && undelivered > cutOff {
		s.t.Errorf("%d jobs were popped for no worker, want at most %d", undelivered, cutOff)
	}
}
