// SPDX-License-Identifier: Apache-2.0

//go:build ci

package takeovers

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/ops/health"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/memfs"
)

// starve lets a host run for a tenth of the time.
func starve(c *cluster.Cluster, host int) {
	c.Throttle(host, 10*time.Millisecond, 100*time.Millisecond)
}

// meanWrite sends SET commands to a host for the given duration, and returns their mean latency.
func meanWrite(c *cluster.Cluster, host int, lasts time.Duration) time.Duration {
	c.T.Helper()
	client := c.Client(host)
	defer client.Close()
	var waited, writes time.Duration
	for end := time.Now().Add(lasts); time.Now().Before(end); writes++ {
		began := time.Now()
		client.Expect("OK", "SET", "k", "v")
		waited += time.Since(began)
		time.Sleep(37 * time.Millisecond)
	}
	return waited / writes
}

// expectRoles checks the host states that seenBy reports. want has one letter per host: P for the primary, c for
// in sync, b for behind and m for missing. A ! marks a slow host.
func expectRoles(c *cluster.Cluster, seenBy int, want string) {
	c.T.Helper()
	var got string
	for _, h := range c.Nodes[seenBy].Status().Order.Hosts {
		if h.Primary {
			got += "P"
		} else {
			got += h.State[:1]
		}
		if h.Slow {
			got += "!"
		}
	}
	if got != want {
		c.T.Fatalf("roles seen by h%d = %s, want %s", seenBy, got, want)
	}
}

func TestSlowHostHarmsOnlyItself(t *testing.T) {
	for slow, roles := range map[int]string{1: "b!Pc", 2: "Pb!c"} {
		cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
			usual := meanWrite(c, 3, time.Second)
			starve(c, slow)
			meanWrite(c, 3, 4*time.Second)
			view := c.Nodes[3].Status().Order.View
			if took := meanWrite(c, 3, 10*time.Second); took > 2*usual {
				t.Errorf("write latency with a slow h%d = %v, want at most twice the usual %v", slow, took, usual)
			}
			st := c.Nodes[3].Status()
			// Either healthy replica may win the election that replaces a slow primary.
			if slow == 1 && st.Order.IsPrimary {
				roles = "b!cP"
			}
			for _, host := range c.Running() {
				expectRoles(c, host, roles)
			}
			if verdict := health.Evaluate(&st, health.ReportOf(&st, nil)); verdict.Summary != fmt.Sprintf("unhealthy: host h%d is slow", slow) {
				t.Errorf("health = %q, want h%d reported as slow", verdict.Summary, slow)
			}
			if st.Order.View != view {
				t.Errorf("the view has changed from %d to %d", view, st.Order.View)
			}
			c.Client(3).Expect("#1", "INCR", "n")
			c.Client(slow).Expect("1", "GET", "n")
			c.Client(slow).Expect("#2", "INCR", "n")
		})
	}
}

func TestSlowReplicaReturnsAfterItsProbation(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		for _, probation := range []time.Duration{2 * time.Second, 8 * time.Second} {
			starve(c, 2)
			time.Sleep(4 * time.Second)
			c.Throttle(2, 0, 0)
			time.Sleep(probation - time.Second)
			expectRoles(c, 1, "Pb!c")
			time.Sleep(3 * time.Second)
			expectRoles(c, 1, "Pcc")
		}
	})
}

// A replica with a slow link is dropped from the in-sync set. Its CPU is fine, so only the replication latency
// reveals the problem.
func TestReplicaWithASlowLinkIsDropped(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Delay(1, 2, 150*time.Millisecond)
		meanWrite(c, 1, 5*time.Second)
		if took := meanWrite(c, 1, 5*time.Second); took > 4*cluster.Hop {
			t.Errorf("write latency = %v, want at most four hops", took)
		}
		expectRoles(c, 3, "Pb!c")
	})
}

// A replica serves reads only while it holds a lease from the primary. If the lease expires while a
// pipelined read waits for an earlier write, the read must still be answered promptly.
func TestReadBehindAWriteOutlastsTheLease(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		client := c.Client(2)
		c.Delay(1, 2, 400*time.Millisecond)
		for round := range 20 {
			began := time.Now()
			clustertest.ExpectLast(client, "[k]", "SET k v", "KEYS *")
			if took := time.Since(began); took > 2*time.Second {
				t.Fatalf("round %d took %v, want at most 2s", round, took)
			}
		}
		expectRoles(c, 3, "Pb!c")
	})
}

func TestLastReplicaStaysAlthoughSlow(t *testing.T) {
	for name, lines := range map[string]string{"witness": "Witness=true", "ephemeral": "Ephemeral=true"} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: lines}), func(c *cluster.Cluster) {
				starve(c, 2)
				meanWrite(c, 1, 6*time.Second)
				expectRoles(c, 1, "Pc!c")

				c.Client(1).Run("CONFIG SET last-copy-max-delay 10")
				meanWrite(c, 1, time.Second)
				expectRoles(c, 1, "Pb!c")

				c.Client(1).Run("CONFIG SET last-copy-max-delay 1000")
				meanWrite(c, 1, 2*time.Second)
				expectRoles(c, 1, "Pc!c")
			})
		})
	}
}

func TestSlowReplicaReturnsWhenItIsNeeded(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		starve(c, 2)
		time.Sleep(4 * time.Second)
		expectRoles(c, 1, "Pb!c")

		c.Client(1).Run("CONFIG SET min-replicas-to-write 2")
		time.Sleep(time.Second)
		c.Client(1).Expect("#1", "INCR", "n")
		c.Client(1).Run("CONFIG SET min-replicas-to-write 0")
		time.Sleep(time.Second)
		expectRoles(c, 1, "Pb!c")

		c.Kill(3)
		time.Sleep(time.Second)
		expectRoles(c, 1, "Pc!m")
	})
}

func TestBusyHostsKeepTheirRoles(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		view := c.Nodes[1].Status().Order.View
		for _, host := range c.Running() { // different periods make the pauses drift against each other
			c.Throttle(host, 10*time.Millisecond, time.Duration(98+host)*time.Millisecond)
			time.Sleep(300 * time.Millisecond)
		}
		meanWrite(c, 2, 30*time.Second)
		expectRoles(c, 2, "P!c!c!")
		for _, host := range c.Running() {
			c.Throttle(host, 0, 0)
		}
		meanWrite(c, 2, 5*time.Second)
		expectRoles(c, 2, "Pcc")
		if now := c.Nodes[1].Status().Order.View; now != view {
			t.Errorf("the view has changed from %d to %d", view, now)
		}
	})
}

// If being the primary is what makes a host slow, failovers must back off instead of flapping.
func TestRoleThatMakesHostsSlowMovesEverMoreRarely(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, moves := 1, 0
		starve(c, primary)
		for range 100 {
			time.Sleep(time.Second)
			if other := 3 - primary; c.Nodes[other].Status().Order.IsPrimary {
				c.Throttle(primary, 0, 0)
				starve(c, other)
				primary, moves = other, moves+1
			}
		}
		if moves != 7 { // the first failover, plus one after each host's backoffs of 2, 8 and 32 s
			t.Errorf("the primary changed %d times, want 7", moves)
		}
	})
}

func TestPrimaryWithLongPausesLeavesTheOtherReady(t *testing.T) {
	for hosts, roles := range map[int]string{2: "c!P", 3: "c!Pc"} {
		cluster.Run(t, clustertest.WithSettings(hosts, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
			c.Client(2).Run("CONFIG SET down-after 2s")
			time.Sleep(time.Second) // until the hosts have renewed their leases
			c.Throttle(1, 100*time.Millisecond, 800*time.Millisecond)
			var unready []error
			for range 300 {
				time.Sleep(50 * time.Millisecond)
				if err := c.Nodes[2].Ready(); err != nil && !strings.Contains(err.Error(), "electing a primary") {
					unready = append(unready, err)
				}
			}
			if len(unready) > 0 {
				t.Errorf("h2 of %d hosts was unready %d times: %v", hosts, len(unready), slices.CompactFunc(unready, func(a, b error) bool { return a.Error() == b.Error() }))
			}
			expectRoles(c, 2, roles)
		})
	}
}

func TestFailoverOnRequest(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(4, map[int]string{4: "Witness=true"}), func(c *cluster.Cluster) {
		operator, worker := c.Client(2), c.Client(1)
		worker.Send("BLPOP", "jobs", "0")
		operator.Run("INCR n")
		began := time.Now()
		operator.Run("FAILOVER TO h3 6379 TIMEOUT 5000")
		if took := time.Since(began); took > 50*time.Millisecond {
			t.Errorf("FAILOVER took %v, want at most 50ms", took)
		}
		expectRoles(c, 2, "ccPc")
		operator.Expect("#2", "INCR", "n")
		operator.Run("RPUSH jobs a", "FAILOVER TO h3 6379")
		if got := worker.Receive(); got != "[jobs a]" {
			t.Errorf("BLPOP across the failover = %s, want [jobs a]", got)
		}
		expectRoles(c, 2, "ccPc")

		c.Kill(1)
		time.Sleep(time.Second)
		for request, want := range map[string]string{
			"TO h1 6379":       "h1 lacks the latest writes",
			"TO h4 6379":       "h4 is a witness",
			"TO nobody 6379":   "no such host",
			"TO h2 port":       "not an integer",
			"TO h2":            "syntax error",
			"TO h2 6379 FORCE": "lateral takeover",
			"TIMEOUT 0":        "greater than 0",
			"ABORT":            "No failover in progress",
		} {
			if got := operator.Words("FAILOVER " + request); !strings.HasPrefix(got, "-ERR") || !strings.Contains(got, want) {
				t.Errorf("FAILOVER %s = %s, want an error with %q", request, got, want)
			}
		}
		operator.Run("FAILOVER")
		expectRoles(c, 2, "mPcc")
	})
}

func TestPrimaryWithAFailingDiskStepsDown(t *testing.T) {
	faults := map[string]func(*memfs.Disk){"full": func(d *memfs.Disk) { d.SetCapacity(1) }, "hanging": (*memfs.Disk).Hang}
	for name, fault := range faults {
		for during, after := range map[string]string{"c!P": "cP", "b!Pc": "cPc"} {
			t.Run(name+" "+after, func(t *testing.T) {
				cluster.Run(t, cluster.Options{Hosts: len(after)}, func(c *cluster.Cluster) {
					c.Client(1).Run("CONFIG SET appendfsync everysec")
					fault(c.Disks[1])
					c.Client(1).Run("SET page " + strings.Repeat("x", 50_000))
					meanWrite(c, 1, 8*time.Second)
					during, after := during, after
					// The replica with the longest log becomes the primary, and that may be either one.
					if hosts := c.Nodes[2].Status().Order.Hosts; len(hosts) == 3 && hosts[2].Primary {
						during, after = "b!cP", "ccP"
					}
					expectRoles(c, 2, during)
					c.Client(1).Expect("v", "GET", "k")
					c.Disks[1].Repair()
					meanWrite(c, 1, 20*time.Second)
					expectRoles(c, 2, after)
				})
			})
		}
	}
}

// A primary with slow links steps down. The cluster is idle at first, so only heartbeats reveal the problem.
func TestPrimaryWithBadLinksStepsDown(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
		c.Delay(1, 2, 600*time.Millisecond)
		c.Delay(1, 3, 600*time.Millisecond)
		time.Sleep(15 * time.Second)
		meanWrite(c, 2, 5*time.Second)
		expectRoles(c, 2, "b!Pc")
	})
}

func TestSlowLightHostLosesItsLease(t *testing.T) {
	faults := map[string]func(*cluster.Cluster){
		"processor": func(c *cluster.Cluster) { starve(c, 3) },
		"link":      func(c *cluster.Cluster) { c.Delay(3, 1, 100*time.Millisecond) },
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
				writer, reader, delayed := c.Client(2), c.Client(3), 0
				fault(c)
				for began := time.Now(); time.Since(began) < 40*time.Second; {
					count, took := clustertest.Timed(writer, "INCR n")
					reader.Expect(count[1:], "GET", "n")
					if took > 2*clustertest.RoundTrip && time.Since(began) > 30*time.Second {
						delayed++
					}
					time.Sleep(23 * time.Millisecond)
				}
				st := c.Nodes[2].Status()
				if verdict := health.Evaluate(&st, health.ReportOf(&st, nil)); delayed > 0 || verdict.Summary != "unhealthy: host h3 is slow" {
					t.Errorf("%d writes were delayed, health = %s; want 0, and h3 reported as slow", delayed, verdict.Summary)
				}
				c.Throttle(3, 0, 0)
				c.Delay(3, 1, cluster.Hop)
				time.Sleep(40 * time.Second)
				clustertest.ExpectLocal(c, reader, "nil", "GET other")
			})
		})
	}
}
