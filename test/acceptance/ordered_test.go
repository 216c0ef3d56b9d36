// SPDX-License-Identifier: Apache-2.0

//go:build linux

package acceptance

import (
	"cmp"
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// defaultsCCF maps and describes no Redis database. Its region only makes the service join a mesh.
const defaultsCCF = "jcs.region.Other.cacheattributes.Mode=replicate\n"

// inMemory sets a host up without an invitation. Its databases are not on disk, so it returns empty.
func inMemory(h *process.Host) {
	h.Write("cache.ccf", defaultsCCF)
	h.UseFile("web", "cache.ccf")
}

// goRedis returns a client that repeats nothing.
func goRedis(h *process.Host, db int) *redis.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return h.Dial(ctx) }
	return redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379", Dialer: dial, DB: db, MaxRetries: -1, DialerRetries: 1, ReadTimeout: lab.Patience})
}

// A fault happens to one host. Until it has ended, only the clients of that host may see errors.
type fault struct {
	name       string
	ofPrimary  bool
	begin, end func(*process.Host)
}

// pauseTime is long enough for the others to go on without a host.
const pauseTime = 5 * time.Second

func hostFaults(c *process.Cluster, r *race) (all []fault) {
	var paused time.Time
	pause := func(h *process.Host) {
		late := r.connectLate(h)
		r.betweenPushes(h.Pause)
		paused = time.Now()
		r.awaitProgress(h)
		late.send()
	}
	resume := func(h *process.Host) {
		time.Sleep(pauseTime - time.Since(paused))
		h.Resume()
	}
	slowDown := func(h *process.Host) { h.Wire(lab.Wire{Delay: 20 * time.Millisecond}) }
	// The survivors then have different parts of a primary's log.
	killBesideSlowHost := func(h *process.Host) {
		slowDown(c.After(h))
		r.awaitProgress(nil)
		h.Kill()
	}
	healAndStart := func(h *process.Host) {
		c.Heal()
		h.Boot()
	}
	for _, f := range []fault{
		{name: "clean stop", begin: (*process.Host).Stop, end: (*process.Host).Boot},
		{name: "kill", begin: (*process.Host).Kill, end: (*process.Host).Boot},
		{name: "slow link", begin: slowDown, end: func(*process.Host) { c.Heal() }},
		{name: "kill beside a slow host", begin: killBesideSlowHost, end: healAndStart},
		{name: "power failure", begin: (*process.Host).PowerOff, end: healAndStart},
		{name: "pause", begin: pause, end: resume},
	} {
		all = append(all,
			fault{name: "primary: " + f.name, ofPrimary: true, begin: f.begin, end: f.end},
			fault{name: "follower: " + f.name, begin: f.begin, end: f.end})
	}
	return all
}

// TestOneOrder has clients on every host race for the same keys, while one host after the other fails.
func TestOneOrder(t *testing.T) {
	for name, o := range map[string]process.Options{ // one more host joins
		"2 hosts":           {Program: binary, Hosts: 1},
		"3 hosts in memory": {Program: binary, Hosts: 2, Setup: inMemory},
		"5 hosts in memory": {Program: binary, Hosts: 4, Setup: inMemory},
	} {
		t.Run(name, func(t *testing.T) {
			c := process.Start(t, o)
			r := newRace(t)
			defer r.stop()
			for _, h := range c.Hosts {
				r.addClients(h)
			}
			r.awaitProgress(nil)
			join := func(h *process.Host) {
				r.addClients(h)
				h.Launch()
			}
			primary := undergo(c, r, c.AddHost(), fault{name: "join", begin: join, end: (*process.Host).AwaitReady})
			for _, f := range slices.Repeat(hostFaults(c, r), cmp.Or(*restartRounds, 1)) {
				if f.ofPrimary {
					primary = undergo(c, r, primary, f)
				} else {
					primary = undergo(c, r, c.After(primary), f)
				}
			}
			r.stop()
			r.history.check(t)
			for _, h := range c.Hosts {
				h.Lateral("verify")
			}
		})
	}
}

// undergo lets a fault begin and end while the clients work, and returns the primary afterwards.
func undergo(c *process.Cluster, r *race, h *process.Host, f fault) *process.Host {
	c.T.Helper()
	c.T.Logf("%s: %s, %s", time.Now().UTC().Format("15:04:05.000"), f.name, h.Name)
	r.epochOf(h).Add(1)
	r.rush()
	f.begin(h)
	r.awaitProgress(h)
	f.end(h)
	primary := c.AwaitPrimary()
	r.epochOf(h).Add(1)
	r.awaitProgress(nil)
	write, read := r.takeSlowest()
	c.T.Logf("%s: on other hosts the slowest write took %v, the slowest read %v", f.name, write, read)
	return primary
}

// TestPausedPrimaryDoesNotAnswer pauses the primary with a write that it has run and could not send. When it
// wakes, it reaches only the host that follows its successor.
func TestPausedPrimaryDoesNotAnswer(t *testing.T) {
	c := process.Start(t, process.Options{Program: binary, Hosts: 3})
	old := c.AwaitPrimary()
	client := goRedis(old, 0)
	defer client.Close()
	old.CableOut()
	result := make(chan error, 1)
	go func() { result <- client.Incr(t.Context(), "tickets").Err() }()
	lab.Eventually(t, lab.Patience, func() error { return client.Get(t.Context(), "tickets").Err() })
	old.Pause()

	successor := c.After(old)
	other := goRedis(successor, 0)
	defer other.Close()
	if ticket, err := other.Incr(t.Context(), "tickets").Result(); ticket != 1 {
		t.Fatalf("the others begin with ticket %d: %v", ticket, err)
	}
	if !successor.Order().IsPrimary {
		successor = c.After(successor)
	}
	c.Partition(old, successor)
	old.CableIn()
	old.Resume()
	if err := <-result; err == nil || !mayHaveRun(err) {
		t.Fatalf("the paused primary has given out ticket 1 too: %v", err)
	}
}
