// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/oneserver"
)

// The databases of the applications.
const (
	mainDB      = 0 // sessions, locks, counters and queues
	cacheDB     = 1
	catalogueDB = 2
	importDB    = 3
)

// readTimeout exceeds Lateral's longest wait of 40 seconds, even on a CPU-starved machine.
const readTimeout = 2 * time.Minute

// traffic is what the clients of all hosts share.
type traffic struct {
	t     *testing.T
	meter *meter

	gate    sync.RWMutex       // read-locked during each request
	history *oneserver.History // the calls of the current step; replaced only while gate is write-locked
	secret  atomic.Value       // the password of the default user
	serial  atomic.Int64       // makes values and names unique

	flapped atomic.Pointer[moment] // when a flapping link was last cut

	cache    cacheLedger
	sessions sessionPool
	jobs     jobLedger
	feeds    feeds
}

func newTraffic(t *testing.T) *traffic {
	needApplications(t)
	tr := &traffic{t: t, history: oneserver.NewHistory()}
	tr.secret.Store("the-first-password")
	return tr
}

func (tr *traffic) password() string { return tr.secret.Load().(string) }

// hold runs f while no request of a client is under way.
func (tr *traffic) hold(f func()) {
	tr.gate.Lock()
	defer tr.gate.Unlock()
	f()
}

func (tr *traffic) summary() string {
	return fmt.Sprintf("%d requests in sessions; %s; %d hits and %d misses of the cache; %d messages",
		tr.sessions.requests.Load(), tr.jobs.summary(), tr.cache.hits.Load(), tr.cache.misses.Load(), tr.feeds.received.Load())
}

// connect returns a client with one connection and no retries.
func (tr *traffic) connect(h *host, db int) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: "127.0.0.1:6379", DB: db, PoolSize: 1, MaxRetries: -1, DialerRetries: 1, ReadTimeout: readTimeout, DisableIdentity: true,
		Dialer:              func(ctx context.Context, _, _ string) (net.Conn, error) { return h.Dial(ctx) },
		CredentialsProvider: func() (user, password string) { return "", tr.password() },
	})
}

// clients holds the running clients of one host.
type clients struct {
	all     []*client
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// A client makes one request at a time.
type client struct {
	*traffic
	host  *host
	name  string
	timed bool // whether latency is checked, which needs a client inside the test process
	rnd   *rand.Rand

	successes atomic.Int64
	lastError atomic.Value
}

func (h *host) allClients() []*client {
	if h.clients == nil {
		return nil
	}
	return h.clients.all
}

// startClients starts the applications of a host. The pauses keep a run at about a quarter of a core.
func (s *soak) startClients(h *host) {
	h.clients = &clients{}
	h.clients.ctx, h.clients.cancel = context.WithCancel(s.T.Context())
	s.newClient(h, "the racer").useRedis(mainDB, 100*time.Millisecond, (*client).race)
	s.newClient(h, "the cache").useRedis(cacheDB, 150*time.Millisecond, (*client).useCache)
	s.newClient(h, publisher).useRedis(mainDB, 400*time.Millisecond, (*client).publish)
	s.newClient(h, "the subscriber").subscribe()
	s.newClient(h, "PHP").runSessions(500 * time.Millisecond)
	s.newClient(h, sidekiq).runJobs(700*time.Millisecond, "/usr/bin/ruby", "sidekiq.rb")
	s.newClient(h, bullMQ).runJobs(700*time.Millisecond, "/usr/bin/node", "bullmq.js")
}

func (h *host) stopClients() {
	if h.clients != nil {
		h.clients.cancel()
		h.clients.running.Wait()
		h.clients = nil
	}
}

func (s *soak) newClient(h *host, name string) *client {
	c := &client{traffic: s.traffic, host: h, name: name, rnd: rand.New(rand.NewPCG(s.rnd.Uint64(), 0))}
	h.clients.all = append(h.clients.all, c)
	return c
}

// useRedis repeats a request with go-redis.
func (c *client) useRedis(db int, pause time.Duration, request func(*client, *redis.Client) error) {
	c.timed = true
	conn, password := c.connect(c.host, db), c.password()
	reconnect := func() {
		conn.Close() // replace the client to avoid its reconnection backoff
		conn, password = c.connect(c.host, db), c.password()
	}
	c.repeat(pause, func() error {
		if password != c.password() { // reconnect as the guide advises, because a host's restart drops logins with an old password
			reconnect()
		}
		err := request(c, conn)
		if err != nil {
			reconnect()
		}
		return err
	}, func() { conn.Close() })
}

// repeat calls request in the background, with random delays that average pause. It calls end when the host's clients are stopped or the test fails.
func (c *client) repeat(pause time.Duration, request func() error, end func()) {
	group := c.host.clients
	group.running.Go(func() {
		defer end()
		for group.ctx.Err() == nil && !c.t.Failed() {
			c.attempt(group.ctx, request)
			time.Sleep(time.Duration(c.rnd.Int64N(int64(2 * pause))))
		}
	})
}

const publisher = "the publisher"

// waitedSince returns the part of a request's latency that counts towards the limit. PUBLISH waits for
// subscribers' hosts as long as they respond, so its latency counts only from the last partition of a
// flapping link.
func (c *client) waitedSince(began moment) time.Duration {
	if cut := c.flapped.Load(); c.name == publisher && cut != nil && cut.at.After(began.at) {
		began = *cut
	}
	return c.meter.since(began)
}

// attempt makes a request, records its latency and checks its error.
func (c *client) attempt(ctx context.Context, request func() error) {
	c.gate.RLock()
	defer c.gate.RUnlock()
	epoch, began := c.host.duty.epoch.Load(), c.meter.now()
	err := request()
	hadToServe := c.host.duty.heldSince(epoch) && ctx.Err() == nil
	if hadToServe && c.timed {
		c.host.duty.record(c.name, c.waitedSince(began))
	}
	if hadToServe && time.Since(began.at) > jobLock/2 {
		c.jobs.expectOutage() // BullMQ treats a long delay as an outage, even if CPU starvation caused it
	}
	if err == nil {
		c.successes.Add(1)
		return
	}
	c.lastError.Store(err.Error())
	paused := c.meter.pausedSince(began)
	if paused {
		c.jobs.expectLostAnswers()
	}
	if (hadToServe && !paused) || !c.isExcusable(err) {
		c.fail(err)
	}
}

// isExcusable reports whether an error is acceptable from a host that is unavailable or leaving the
// cluster.
func (c *client) isExcusable(err error) bool {
	return oneserver.Excusable(err) || (c.host.leaving.Load() && strings.Contains(err.Error(), "is a removed host"))
}

func (c *client) fail(err error) { c.t.Errorf("%s: %s on %s: %v", stamp(), c.name, c.host.Name, err) }

// race reads or writes one of the keys that clients on all hosts contend for.
func (c *client) race(conn *redis.Client) error {
	kind := oneserver.AnyWrite(c.rnd)
	if c.rnd.IntN(3) > 0 {
		kind = oneserver.AnyRead(c.rnd)
	}
	return c.call(conn, kind)
}

func (c *client) call(conn *redis.Client, kind oneserver.Kind) error {
	return c.history.Call(context.Background(), conn, oneserver.Request{Kind: kind, Value: fmt.Sprint(c.serial.Add(1)), Host: c.host.Name})
}
