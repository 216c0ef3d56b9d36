// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// These tests check that settings, users and libraries are as safe as keys.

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
				cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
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
					clustertest.Dialogue(c.Client(other), "SET k v -> OK", "CONFIG GET timeout -> "+newTimeout)
				})
			})
		}
	}
}

// A transaction's change that another client has seen survives the loss of the host that has made it.
func TestSeenChangeOfATransactionSurvives(t *testing.T) {
	for host := 1; host <= 2; host++ {
		for _, other := range []string{"PING", "SET k v"} { // with a write, a replica sends the transaction to the primary
			cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
				c.Delay(host, 3-host, 20*time.Millisecond)
				c.Delay(host, 3, 20*time.Millisecond)
				changer := c.Client(host)
				changer.Run("MULTI", "CONFIG SET timeout 77", "ACL SETUSER app on", other)
				changer.Send("EXEC")
				awaitTimeoutOn(c, host)
				c.Isolate(host)
				c.PowerFail(host)
				clustertest.Dialogue(c.Client(3-host), "SET k v -> OK", "CONFIG GET timeout -> "+newTimeout, "ACL USERS -> [app default]")
			})
		}
	}
}

// The commands of a transaction build on each other's changes, although those are not in force yet.
func TestTransactionSeesItsOwnSettings(t *testing.T) {
	for host := 1; host <= 2; host++ {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			conn := c.Client(host)
			conn.Run("ACL SETUSER old on", "MULTI", "SET k v", "CONFIG SET timeout 5", "CONFIG SET timeout 77 acl-pubsub-default allchannels",
				"CONFIG GET timeout", "ACL SETUSER app on", "ACL SETUSER app +publish", "ACL DRYRUN app PUBLISH news x",
				"ACL DELUSER old", "ACL DELUSER old", "ACL USERS")
			conn.Expect("QUEUED", "CONFIG", "SET", "client-output-buffer-limit", "normal 1000000 0 0")
			conn.Expect("QUEUED", "CONFIG", "SET", "client-output-buffer-limit", "pubsub 2000000 0 0")
			clustertest.Dialogue(conn, "EXEC -> [OK OK OK [timeout 77] OK OK OK #1 #0 [app default] OK OK]")
			for reader := 1; reader <= 2; reader++ {
				clustertest.Dialogue(c.Client(reader), "CONFIG GET timeout -> "+newTimeout, "ACL DRYRUN app PUBLISH news x -> OK", "ACL USERS -> [app default]")
				got := c.Client(reader).Words("CONFIG GET client-output-buffer-limit")
				if !strings.Contains(got, "normal 1000000 0 0") || !strings.Contains(got, "pubsub 2000000 0 0") {
					t.Errorf("client-output-buffer-limit on host %d = %s, want both changes", reader, got)
				}
			}
		})
	}
}

func TestLoginInATransactionFollowsLaterChanges(t *testing.T) {
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		operator, conn := c.Client(1), c.Client(2)
		conn.Run("MULTI", "ACL DELUSER app", "ACL SETUSER app on >pw +@all ~*", "CLIENT KILL USER app SKIPME no", "AUTH app pw", "ACL SETUSER app resetpass >new")
		clustertest.Dialogue(conn, "EXEC -> [#0 OK #0 OK OK]", "ACL WHOAMI -> app")
		operator.Run("ACL SETUSER app -get")
		if got := conn.Words("GET k"); !strings.HasPrefix(got, "-NOPERM") {
			t.Errorf("GET after the user has lost that command = %s, want NOPERM", got)
		}
	})
}

// No connection keeps the access that a transaction has ended, even if it logs in while the change is being stored.
func TestTransactionLocksAUserOut(t *testing.T) {
	lockouts := [][]string{
		{"ACL SETUSER app off", "CLIENT KILL USER app"},
		{"ACL SETUSER app resetpass >new", "CLIENT KILL USER app"},
		{"CLIENT KILL USER app", "ACL SETUSER app off"},
		{"ACL DELUSER app", "ACL SETUSER app on >new +@all ~*"},
	}
	cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
		c.Delay(1, 2, 20*time.Millisecond)
		c.Delay(2, 1, 20*time.Millisecond)
		for host := 1; host <= 2; host++ {
			for _, lockout := range lockouts {
				operator := c.Client(host)
				operator.Run("ACL SETUSER app reset on >old +@all ~*", "MULTI", lockout[0], lockout[1], "SET k v")
				operator.Send("EXEC")
				var admitted []*respconn.Conn
				for refused := false; !refused && len(admitted) < 400; time.Sleep(10 * time.Millisecond) {
					refused = true
					for _, conn := range []*respconn.Conn{c.Client(1), c.Client(2)} {
						if conn.Try("AUTH app old") == "OK" {
							admitted, refused = append(admitted, conn), false
						}
					}
				}
				operator.Receive()
				if len(admitted) == 0 {
					t.Fatalf("no client has logged in during %q on host %d", lockout, host)
				}
				for _, conn := range admitted {
					if got := conn.Try("GET k"); got == "v" {
						t.Fatalf("after %q on host %d, a client with the old password reads %s, want a closed connection", lockout, host, got)
					}
				}
			}
		}
	})
}

func TestChangeHasNoEffectUntilItIsStored(t *testing.T) {
	for changing := 1; changing <= 2; changing++ {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			time.Sleep(5 * time.Second) // otherwise the change would wait for the writes of the start
			for host := 1; host <= 3; host++ {
				c.Disks[host].Hang()
			}
			changer := c.Client(changing)
			changer.Send("CONFIG", "SET", "timeout", "77")
			time.Sleep(5 * time.Second)
			for host := 1; host <= 2; host++ {
				clustertest.Dialogue(c.Client(host), "CONFIG GET timeout -> [timeout 0]")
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
			clustertest.Dialogue(c.Client(host), "CONFIG GET timeout -> [timeout 0]")
		}
	})
}

// A transaction whose settings no disk can store is refused as a whole, before any of its commands runs.
func TestTransactionThatNoDiskStoresIsRefused(t *testing.T) {
	changes := [][]string{
		{"ACL", "DELUSER", "app"}, {"CONFIG", "SET", "timeout", "77"}, {"CONFIG", "SET", "requirepass", "new"},
		{"FUNCTION", "LOAD", versionedLibrary(1)}, {"FUNCTION", "FLUSH"},
	}
	for host := 1; host <= 2; host++ {
		cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
			c.Client(1).Run("ACL SETUSER app on")
			for disk := 1; disk <= 3; disk++ {
				c.Disks[disk].SetCapacity(1)
			}
			conn := c.Client(host)
			for _, change := range changes {
				conn.Run("MULTI", "CLIENT SETNAME ran")
				conn.Expect("QUEUED", change...)
				if got := conn.Words("EXEC"); !strings.HasPrefix(got, "-EXECABORT") || !strings.Contains(got, "MISCONF nothing was changed") {
					t.Fatalf("EXEC of %q on host %d = %s, want EXECABORT because of MISCONF", change, host, got)
				}
			}
			if got := conn.Words("CLIENT GETNAME"); got == "ran" {
				t.Error("a command of a refused transaction has run")
			}
			for disk := 1; disk <= 3; disk++ {
				c.Disks[disk].Repair()
			}
			time.Sleep(5 * time.Second)
			for reader := 1; reader <= 2; reader++ {
				clustertest.Dialogue(c.Client(reader), "ACL USERS -> [app default]", "CONFIG GET timeout -> [timeout 0]", "FUNCTION LIST -> []")
			}
			clustertest.Dialogue(conn, "MULTI -> OK", "CONFIG SET timeout 77 -> QUEUED", "EXEC -> [OK]")
		})
	}
}

// One faulty disk fails no change, as it fails no write to a key. The change survives a power failure of all hosts.
func TestOneBadDiskFailsNoChange(t *testing.T) {
	for _, fault := range []string{"full", "hung"} {
		for bad := 1; bad <= 3; bad++ {
			t.Run(fmt.Sprintf("disk %d is %s", bad, fault), func(t *testing.T) {
				cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
					if fault == "full" {
						c.Disks[bad].SetCapacity(1)
					} else {
						c.Disks[bad].Hang()
					}
					clustertest.Dialogue(c.Client(1), "ACL SETUSER one on -> OK", "MULTI -> OK", "ACL SETUSER two on -> QUEUED", "EXEC -> [OK]")
					clustertest.Dialogue(c.Client(2), "ACL DELUSER one -> #1", "CONFIG SET timeout 77 -> OK")
					clustertest.Dialogue(c.Client(1), "CONFIG GET timeout -> "+newTimeout)
					c.PowerFail(1, 2, 3)
					c.Disks[bad].Repair()
					c.Start(3)
					c.Start(1)
					c.Boot(2)
					for host := 1; host <= 2; host++ {
						c.AwaitReady(host)
						clustertest.Dialogue(c.Client(host), "ACL USERS -> [default two]", "CONFIG GET timeout -> "+newTimeout)
					}
				})
			})
		}
	}
}

func TestExecWaitsUntilItsSettingsAreStored(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Disks[1].SetDelay(50 * time.Millisecond)
		c.Disks[2].SetDelay(50 * time.Millisecond)
		clustertest.Dialogue(c.Client(1), "MULTI -> OK", "CONFIG SET timeout 77 -> QUEUED", "EXEC -> [OK]")
		c.PowerFail(1, 2)
		c.Start(1)
		c.Boot(2)
		clustertest.Dialogue(c.Client(2), "CONFIG GET timeout -> "+newTimeout)
	})
}

// The hosts that a takeover has dismissed give up their settings, however new those are.
func TestDismissedHostsGiveUpTheirSettings(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restarts ", restarts), func(t *testing.T) {
			cluster.Run(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
				c.Client(1).Run("ACL SETUSER intern on >pw", "CONFIG SET timeout 77", "SET k v")
				c.Isolate(2)
				time.Sleep(3 * time.Second)
				clustertest.TakeOver(c, 2)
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
					clustertest.Dialogue(c.Client(host), "ACL USERS -> [default]", "FCALL version 0 -> #1",
						"CONFIG GET timeout -> "+newTimeout, "CONFIG GET appendfsync -> [appendfsync always]")
				}
				clustertest.Dialogue(c.Client(1), "CONFIG SET timeout 9 -> OK")
				clustertest.Dialogue(c.Client(2), "CONFIG GET timeout -> [timeout 9]")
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
			clustertest.TakeOver(c, host)
			c.Client(host).Run(fmt.Sprint("CONFIG SET timeout 10", host))
		}
		c.Heal()
		time.Sleep(30 * time.Second)
		for host := 1; host <= 2; host++ {
			clustertest.Dialogue(c.Client(host), fmt.Sprintf("CONFIG GET timeout -> [timeout 10%d]", host))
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
