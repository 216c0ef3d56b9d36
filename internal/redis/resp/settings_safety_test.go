// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
)

// These tests check that settings, users and libraries are as safe as keys.

func pairWithWitness() cluster.Options { return withSettings(3, map[int]string{3: "Witness=true"}) }

const newTimeout = "[timeout 77]"

// awaitTimeoutOn waits until a host shows newTimeout. It polls much faster than the hosts' messages travel.
func awaitTimeoutOn(c *cluster.Cluster, host int) {
	c.T.Helper()
	conn := c.Client(host)
	for range 100_000 {
		if conn.Words("CONFIG GET timeout") == newTimeout {
			return
		}
		time.Sleep(100 * time.Microsecond)
	}
	c.T.Fatalf("host %d does not show %s", host, newTimeout)
}

// A change that a client has seen survives, even if the host that has made it never gets another message out.
func TestSeenChangeSurvivesTheLossOfItsHost(t *testing.T) {
	for _, host := range []int{1, 2} {
		for _, cutsPower := range []bool{false, true} {
			t.Run(fmt.Sprintf("host %d, power failure of all %t", host, cutsPower), func(t *testing.T) {
				cluster.Run(t, pairWithWitness(), func(c *cluster.Cluster) {
					other := 3 - host
					c.Delay(host, other, 20*time.Millisecond)
					c.Delay(host, 3, 20*time.Millisecond)
					c.Client(host).Send("CONFIG", "SET", "timeout", "77")
					awaitTimeoutOn(c, host)
					c.Isolate(host)
					c.PowerFail(host)
					if cutsPower {
						c.PowerFail(other, 3)
						c.Start(3)
						c.Start(other)
						time.Sleep(time.Minute)
					}
					dialogue(c.Client(other), "SET k v -> OK", "CONFIG GET timeout -> "+newTimeout)
				})
			})
		}
	}
}

func TestChangeHasNoEffectUntilItIsStored(t *testing.T) {
	for changing := 1; changing <= 2; changing++ {
		cluster.Run(t, pairWithWitness(), func(c *cluster.Cluster) {
			time.Sleep(5 * time.Second) // otherwise the change would wait for the writes of the start
			for host := 1; host <= 3; host++ {
				c.Disks[host].Hang()
			}
			changer := c.Client(changing)
			changer.Send("CONFIG", "SET", "timeout", "77")
			time.Sleep(5 * time.Second)
			for host := 1; host <= 2; host++ {
				dialogue(c.Client(host), "CONFIG GET timeout -> [timeout 0]")
			}
			for host := 1; host <= 3; host++ {
				c.Disks[host].Repair()
			}
			changer.Receive()
			awaitTimeoutOn(c, 1)
			awaitTimeoutOn(c, 2)
		})
	}
}

// A change that its caller has given up is finished by the hosts, and does not wait for the next restart.
func TestUnconfirmedChangeIsFinished(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Disks[1].Hang()
		c.Disks[2].Hang()
		if got := c.Client(1).Words("CONFIG SET timeout 77"); !strings.Contains(got, "may still take effect") {
			t.Errorf("CONFIG SET on hanging disks = %s, want an error that leaves the outcome open", got)
		}
		c.Disks[1].Repair()
		c.Disks[2].Repair()
		awaitTimeoutOn(c, 1)
		awaitTimeoutOn(c, 2)
	})
}

func TestChangeThatNoDiskStoresIsRefused(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Disks[1].SetCapacity(1)
		c.Disks[2].SetCapacity(1)
		if got := c.Client(2).Words("CONFIG SET timeout 77"); !strings.Contains(got, "nothing was changed") {
			t.Errorf("CONFIG SET on full disks = %s, want a refusal", got)
		}
		c.Disks[1].Repair()
		c.Disks[2].Repair()
		time.Sleep(5 * time.Second)
		for host := 1; host <= 2; host++ {
			dialogue(c.Client(host), "CONFIG GET timeout -> [timeout 0]")
		}
	})
}

func TestExecWaitsUntilItsSettingsAreStored(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Disks[1].SetDelay(50 * time.Millisecond)
		c.Disks[2].SetDelay(50 * time.Millisecond)
		dialogue(c.Client(1), "MULTI -> OK", "CONFIG SET timeout 77 -> QUEUED", "EXEC -> [OK]")
		c.PowerFail(1, 2)
		c.Start(1)
		c.Boot(2)
		dialogue(c.Client(2), "CONFIG GET timeout -> "+newTimeout)
	})
}

// The hosts that a takeover has dismissed give up their settings, however new those are.
func TestDismissedHostsGiveUpTheirSettings(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restarts ", restarts), func(t *testing.T) {
			cluster.Run(t, pairWithWitness(), func(c *cluster.Cluster) {
				c.Client(1).Run("ACL SETUSER intern on >pw", "CONFIG SET timeout 77", "SET k v")
				c.Isolate(2)
				time.Sleep(3 * time.Second)
				takeOver(c, 2)
				c.Client(2).Run("ACL DELUSER intern")
				c.Client(2).Expect("app", "FUNCTION", "LOAD", versionedLibrary(1))
				c.Client(1).Run("ACL SETUSER intern +ping", "ACL SETUSER stranger on", "CONFIG SET appendfsync everysec timeout 5")
				c.Client(1).Expect("app", "FUNCTION", "LOAD", versionedLibrary(2))
				if restarts {
					c.PowerFail(1, 2, 3)
					c.Start(1)
					c.Start(2)
					c.Start(3)
				}
				c.Heal()
				lab.Eventually(t, time.Minute, func() error {
					if got := c.Client(1).Words("CONFIG GET timeout"); got != newTimeout {
						return fmt.Errorf("the dismissed host has %s, want %s", got, newTimeout)
					}
					return nil
				})
				for host := 1; host <= 2; host++ {
					c.AwaitReady(host)
					dialogue(c.Client(host), "ACL USERS -> [default]", "FCALL version 0 -> #1",
						"CONFIG GET timeout -> "+newTimeout, "CONFIG GET appendfsync -> [appendfsync always]")
				}
				dialogue(c.Client(1), "CONFIG SET timeout 9 -> OK")
				dialogue(c.Client(2), "CONFIG GET timeout -> [timeout 9]")
			})
		})
	}
}

// Two clusters that takeovers have separated keep their own settings, even when they can reach each other.
func TestSeparatedClustersKeepTheirSettings(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Kill(3)
		c.Partition(1, 2)
		time.Sleep(5 * time.Second)
		for host := 1; host <= 2; host++ {
			takeOver(c, host)
			c.Client(host).Run(fmt.Sprint("CONFIG SET timeout 10", host))
		}
		c.Heal()
		time.Sleep(30 * time.Second)
		for host := 1; host <= 2; host++ {
			dialogue(c.Client(host), fmt.Sprintf("CONFIG GET timeout -> [timeout 10%d]", host))
		}
	})
}

// Removed hosts that have a quorum can serve again, so a takeover says to keep them off.
func TestTakeoverWarnsOfARemovedQuorum(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		cluster.Run(t, cluster.Options{Hosts: hosts}, func(c *cluster.Cluster) {
			c.Isolate(2)
			time.Sleep(5 * time.Second)
			risk, err := c.Nodes[2].Takeover(t.Context(), false)
			if warns := strings.Contains(risk, "keep the removed hosts off"); err != nil || warns != (hosts == 3) {
				t.Errorf("takeover on one of %d hosts = %q, %v; want the warning only for three", hosts, risk, err)
			}
		})
	}
}
