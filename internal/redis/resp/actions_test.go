// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/ops/history"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// expectActions checks that the dashboard of every running host lists these actions, oldest first,
// and no others. It returns the events of the last host as text.
func expectActions(c *cluster.Cluster, want ...string) (events string) {
	c.T.Helper()
	time.Sleep(10 * time.Second)
	for host, n := range c.Nodes {
		timeline, err := n.History().Timeline(c.T.Context(), history.Selection{Span: 3600})
		var got []string
		for _, e := range timeline.Events {
			if strings.HasPrefix(e.Kind, "action-") {
				got = append(got, e.Saw)
			}
		}
		if err != nil || !slices.Equal(got, want) {
			c.T.Fatalf("actions on h%d = %q, %v; want %q", host, got, err, want)
		}
		events = fmt.Sprint(timeline.Events)
	}
	return events
}

func withHistory(t *testing.T, test func(c *cluster.Cluster)) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for _, n := range c.Nodes {
			n.History()
		}
		test(c)
	})
}

// Changes of settings and users are events without their secrets. A request that fails, or that
// changes nothing, is not an event.
func TestChangedSettingsAndUsersAreEvents(t *testing.T) {
	withHistory(t, func(c *cluster.Cluster) {
		operator := c.Client(2)
		for _, request := range splitShapes(`CONFIG SET timeout 70|CONFIG SET timeout 70|CONFIG SET timeout x|LATERAL.CONFIG unset timeout
			CONFIG SET maxclients 77|ACL SETUSER shop on >hunter1|ACL SETUSER shop on|ACL SETUSER shop ~cart:*|ACL SETUSER shop >hunter2
			ACL SETUSER shop off <hunter1|ACL DELUSER shop nobody|MULTI|CONFIG SET requirepass hunter3|EXEC`) {
			if strings.HasPrefix(request, "LATERAL.") {
				c.ClientFrom(2, 2, cluster.TrustedPort).Run(request)
			} else {
				operator.Words(request)
			}
			time.Sleep(10 * time.Second)
		}
		events := expectActions(c, "the setting timeout was changed to 70", "the setting timeout was unset",
			"the setting maxclients of h2 was changed to 77", "the user shop was created", "the user shop was changed",
			"the password of the user shop was changed", "the password and the rules of the user shop were changed",
			"the user shop was deleted", "the password of the user default was changed")
		if strings.Contains(events, "hunter") || !strings.Contains(events, "a request to h2 from the user default at ") {
			c.T.Errorf("events = %s, want the client of each change, and no password", events)
		}
	})
}

// A flush is one event, although every host applies it. Neither a host that applies it late nor the
// flush within a restore adds another.
func TestFlushImportAndRestoreAreEvents(t *testing.T) {
	withHistory(t, func(c *cluster.Cluster) {
		c.Client(2).Run("MSET a 1 b 2", "FLUSHALL", "SET later 1")
		want := []string{"database 0 was flushed"}
		expectActions(c, want...)

		for name, text := range map[string]string{"flush-1": "a restore of flush-1", "": "an import"} {
			if _, err := (&clustertest.ImportRun{Host: 2, Restores: name}).Restore(c, "flush"); err != nil {
				c.T.Fatal(err)
			}
			want = append(want, text+" loaded 2 keys in place of the existing keys")
			expectActions(c, want...)
		}

		c.Stop(2)
		c.Client(1).Expect("OK", "EVAL", "return redis.call('FLUSHDB')", "0")
		want = append(want, "database 0 was flushed")
		expectActions(c, want...)
		c.Start(2)
		c.Nodes[2].History()
		time.Sleep(time.Minute)
		expectActions(c, want...)
	})
}

// Each action is its own event, in the order of the requests, however quickly they follow each other.
func TestRepeatedActionsStayApart(t *testing.T) {
	withHistory(t, func(c *cluster.Cluster) {
		operator := c.Client(2)
		operator.Run("CONFIG SET timeout 70", "CONFIG SET timeout 80", "CONFIG SET timeout 70")
		for range 2 {
			time.Sleep(2 * time.Second)
			operator.Run("SET a 1", "FLUSHDB")
		}
		const changed, flushed = "the setting timeout was changed to ", "database 0 was flushed"
		expectActions(c, changed+"70", changed+"80", changed+"70", flushed, flushed)
	})
}

// A flush and SWAPDB take effect on the primary, and still show the client of the host that received them.
func TestFlushAndSwapShowTheirClient(t *testing.T) {
	withHistory(t, func(c *cluster.Cluster) {
		var want []string
		for _, step := range [][2]string{{"SWAPDB 0 7", "databases 0 and 7 were swapped"}, {"FLUSHDB", "database 0 was flushed"}} {
			c.Client(2).Run("SWAPDB 3 4", "SET a 1", step[0]) // Swapping two empty databases is no event.
			want = append(want, step[1])
			if events := expectActions(c, want...); !strings.Contains(events, step[1]+" a request to h2 from the user default at ") {
				c.T.Errorf("events = %s, want the client of %s", events, step[0])
			}
		}
	})
}

// authorsOf returns the events of flushes and swaps on a host, each with its user and the host of that user.
func authorsOf(c *cluster.Cluster, host int) (list []string) {
	time.Sleep(10 * time.Second)
	timeline, err := c.Nodes[host].History().Timeline(c.T.Context(), history.Selection{Span: 3600})
	if err != nil {
		c.T.Fatal(err)
	}
	for _, e := range timeline.Events {
		if e.Kind == "action-flush" || e.Kind == "action-swap" {
			author, _, _ := strings.Cut(e.Cause, " at ")
			list = append(list, e.Saw+": "+author)
		}
	}
	return list
}

// An event shows the client whose command took effect, whatever other clients send at the same time.
func TestEventsShowTheRightAuthor(t *testing.T) {
	const flushScript = "redis.call('SELECT', 3); redis.call('FLUSHDB')"
	for name, test := range map[string]struct {
		act  func(alice, bob *respconn.Conn)
		want []string
	}{
		"a discarded flush, and a script": {func(alice, bob *respconn.Conn) {
			bob.Run("SELECT 3", "SET a 1", "MULTI", "FLUSHDB", "DISCARD")
			alice.Do("EVAL", flushScript, "0")
		}, []string{"database 3 was flushed: ALICE"}},
		"a slowly typed transaction": {func(alice, _ *respconn.Conn) {
			alice.Run("SET a 1", "MULTI", "FLUSHALL")
			time.Sleep(time.Minute)
			alice.Run("EXEC")
		}, []string{"database 0 was flushed: ALICE"}},
		"flushes in quick succession": {func(alice, bob *respconn.Conn) {
			alice.Run("SET a 1", "FLUSHDB")
			bob.Run("FLUSHDB", "SET a 1", "FLUSHDB")
		}, []string{"database 0 was flushed: ALICE", "database 0 was flushed: BOB"}},
		"two swaps": {func(alice, bob *respconn.Conn) {
			alice.Run("SELECT 5", "SET a 1", "SELECT 7", "SET a 1", "SWAPDB 5 6")
			time.Sleep(time.Millisecond) // orders the events of the two hosts
			bob.Run("SWAPDB 7 8")
		}, []string{"databases 5 and 6 were swapped: ALICE", "databases 7 and 8 were swapped: BOB"}},
	} {
		for aliceHost := 1; aliceHost <= 2; aliceHost++ {
			t.Run(fmt.Sprint(name, " on h", aliceHost), func(t *testing.T) {
				withHistory(t, func(c *cluster.Cluster) {
					c.Client(1).Run("ACL SETUSER alice on nopass ~* +@all", "ACL SETUSER bob on nopass ~* +@all")
					alice, bob := c.Client(aliceHost), c.Client(3-aliceHost)
					alice.Run("AUTH alice x")
					bob.Run("AUTH bob x")
					test.act(alice, bob)
					want := strings.NewReplacer("ALICE", fmt.Sprintf("a request to h%d from the user alice", aliceHost),
						"BOB", fmt.Sprintf("a request to h%d from the user bob", 3-aliceHost)).Replace(strings.Join(test.want, "\n"))
					for host := range c.Nodes {
						if got := strings.Join(authorsOf(c, host), "\n"); got != want {
							c.T.Errorf("events on h%d = %q, want %q", host, got, want)
						}
					}
				})
			})
		}
	}
}

// Events survive restarts that follow each other as soon as the cluster is ready, and a crash of all hosts.
func TestEventsSurviveRestarts(t *testing.T) {
	start := func(c *cluster.Cluster, hosts ...int) {
		for _, host := range hosts {
			c.Start(host)
			c.Nodes[host].History()
		}
		c.AwaitPrimary()
	}
	for name, restart := range map[string]func(c *cluster.Cluster){
		"one at a time, without the file": func(c *cluster.Cluster) {
			for _, host := range []int{1, 2, 3, 1, 2, 3} {
				c.Stop(host)
				if err := c.Disks[host].Mount().Remove("/state/lateral.events"); err != nil {
					c.T.Fatal(err)
				}
				start(c, host)
				time.Sleep(100 * time.Millisecond) // lateral status --wait polls no faster
			}
		},
		"all at once": func(c *cluster.Cluster) {
			for range 2 {
				for _, host := range c.Running() {
					c.Kill(host)
				}
				start(c, 1, 2, 3)
				time.Sleep(3 * time.Second)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
				for host, n := range c.Nodes {
					n.History().Mark(fmt.Sprint("has the mark ", host))
				}
				c.Client(2).Run("SET a 1", "FLUSHDB")
				time.Sleep(10 * time.Minute)
				restart(c)
				events := expectActions(c, "database 0 was flushed")
				for _, want := range []string{"has the mark 1", "has the mark 2", "has the mark 3", "a request to h2 from the user default"} {
					if !strings.Contains(events, want) {
						c.T.Errorf("events = %s, want %q", events, want)
					}
				}
			})
		})
	}
}

// The list of clients shows a script while it runs, also if another host runs it.
func TestClientWithARunningScriptIsNotIdle(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("PING")
		c.Delay(1, 2, 20*time.Millisecond)
		client.Send("EVAL", "return redis.call('SET', 'a', '1')", "0")
		time.Sleep(10 * time.Millisecond)
		for _, want := range []bool{true, false} {
			if list, _ := c.Nodes[2].Server.Clients(1); list[0].Running != want || list[0].Command != "eval" {
				c.T.Errorf("client = %+v, want the command eval, and Running = %v", list[0], want)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestActionOutlastsItsHost(t *testing.T) {
	withHistory(t, func(c *cluster.Cluster) {
		c.Client(2).Run("CONFIG SET timeout 70")
		clustertest.Settle()
		c.Kill(2)
		expectActions(c, "the setting timeout was changed to 70")
	})
}

func TestTakeoverByHandIsAnEvent(t *testing.T) {
	withHistory(t, func(c *cluster.Cluster) {
		c.Stop(2)
		c.Stop(1)
		c.Start(2)
		c.Nodes[2].History()
		time.Sleep(time.Minute)
		if _, err := c.Nodes[2].Takeover(c.T.Context(), false); err != nil {
			c.T.Fatal(err)
		}
		expectActions(c)
		clustertest.TakeOver(c, 2)
		c.Start(1)
		c.AwaitReady(1)
		expectActions(c, "an operator made h2 the primary with lateral takeover")
	})
}
