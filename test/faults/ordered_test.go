// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package faults

import (
	"flag"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"lateral/internal/testutil/cluster/process"
)

var rounds = flag.Int("rounds", 1, "how often TestOneOrder injects each fault")

// defaultsCCF leaves the Redis databases at their defaults. It declares a region only so that the service connects to its peers.
const defaultsCCF = "jcs.region.Other.cacheattributes.Mode=replicate\n"

// inMemory configures a host without persistence, so that it restarts empty.
func inMemory(h *process.Host) {
	h.Write("cache.ccf", defaultsCCF)
	h.UseFile("web", "cache.ccf", "--save", "")
}

// Reads and writes stay linearizable while clients on every host race for the same keys through a
// series of faults.
func TestOneOrder(t *testing.T) {
	logging.Disable() // go-redis would log each failed attempt to reach a host that is down
	for name, x := range map[string]struct {
		options process.Options
		add     func(*process.Cluster) *process.Host // the last host, which joins under load
	}{
		"2 hosts":               {process.Options{Hosts: 1}, (*process.Cluster).AddHost},
		"2 hosts and a witness": {process.Options{Hosts: 2}, (*process.Cluster).AddWitness},
		"3 hosts":               {process.Options{Hosts: 2}, (*process.Cluster).AddHost},
		"5 hosts in memory":     {process.Options{Hosts: 4, Setup: inMemory}, (*process.Cluster).AddHost},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x.options.Clocks = true
			r := &trial{Cluster: process.Start(t, x.options), race: newRace(t)}
			defer r.stop()
			for _, h := range r.Hosts {
				r.addClients(h)
			}
			r.awaitProgress()
			r.undergo(x.add(r.Cluster), fault{"join", afterExit, itself, r.join})
			for range *rounds {
				r.undergoAll(t, x.options.Setup == nil)
			}
			r.finish(t)
		})
	}
}

// A primary that was paused with an unreplicated write must not acknowledge the outdated result after
// a failover. When it resumes, it can reach only a replica of the new primary.
func TestPausedPrimaryDoesNotAnswer(t *testing.T) {
	c := process.Start(t, process.Options{Hosts: 3})
	old := c.AwaitPrimary()
	client := old.GoRedis(0)
	defer client.Close()
	old.CableOut()
	result := make(chan *redis.IntCmd, 1)
	go func() { result <- client.Incr(t.Context(), "tickets") }()
	time.Sleep(100 * time.Millisecond) // sleep, because no read can show that the unacknowledged INCR has run
	old.Pause()

	successor := c.After(old)
	other := successor.GoRedis(0)
	defer other.Close()
	if ticket, err := other.Incr(t.Context(), "tickets").Result(); ticket != 1 {
		t.Fatalf("INCR after failover = %d, %v, want 1", ticket, err)
	}
	if !successor.Replication().IsPrimary {
		successor = c.After(successor)
	}
	c.Partition(old, successor)
	old.CableIn()
	old.Resume()
	time.Sleep(cutTime)
	c.Heal()
	ticket, err := (<-result).Result()
	if err == nil && ticket != 2 {
		t.Fatalf("INCR on the paused primary = %d, want 2 or an error", ticket)
	}
	c.AwaitPrimary()
	old.Client().Expect(other.Get(t.Context(), "tickets").Val(), "GET", "tickets")
}
