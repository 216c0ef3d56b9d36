// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

func securityOf(c *cluster.Cluster, host int) cache.Security {
	return c.Nodes[host].Status().Endpoints[0].Security
}

func rotateOn(c *cluster.Cluster, host int) {
	c.T.Helper()
	if err := node.OfNode(c.Nodes[host].Node).Rotate(c.T.Context()); err != nil {
		c.T.Fatal(err)
	}
}

// expectRotated checks that the hosts have finished rotating the cluster secret, and share a single secret that
// differs from old.
func expectRotated(c *cluster.Cluster, old string, hosts ...int) {
	c.T.Helper()
	want := securityOf(c, hosts[0]).Secrets
	for _, host := range hosts {
		s := securityOf(c, host)
		if len(want) != 1 || want[0] == old || !slices.Equal(s.Secrets, want) || s.Rotation.Pending {
			c.T.Fatalf("h%d has secrets %v, rotation %+v; want one secret other than %s, shared with h%d (%v)", host, s.Secrets, s.Rotation, old, hosts[0], want)
		}
	}
}

// expectWaiting checks that a host accepts both secrets, and that its status reports why the rotation is waiting.
func expectWaiting(c *cluster.Cluster, host int, old, cause string) {
	c.T.Helper()
	if secrets := securityOf(c, host).Secrets; len(secrets) != 2 || secrets[0] != old {
		c.T.Fatalf("secrets of h%d = %v, want %s and a new secret", host, secrets, old)
	}
	st, err := c.Nodes[host].History().Status(c.T.Context())
	if problems := fmt.Sprint(st.Problems); err != nil || st.Healthy || !strings.Contains(problems, "the rotation waits for "+cause) {
		c.T.Errorf("problems of h%d = %s, %v; want the rotation to wait for %s", host, problems, err, cause)
	}
}

// countOn increments a counter from each given host until stop is called. stop fails the test if any reply was an
// error or a duplicate.
func countOn(c *cluster.Cluster, hosts ...int) (stop func()) {
	var done atomic.Bool
	var clients sync.WaitGroup
	replies := make([][]string, len(hosts))
	for i, host := range hosts {
		client := c.Client(host)
		clients.Go(func() {
			for connected := true; connected && !done.Load(); {
				reply := client.Try("INCR orders")
				replies[i], connected = append(replies[i], reply), reply != ""
				time.Sleep(20 * time.Millisecond)
			}
		})
	}
	return func() {
		c.T.Helper()
		done.Store(true)
		clients.Wait()
		seen := map[string]bool{}
		for _, reply := range slices.Concat(replies...) {
			if seen[reply] || !strings.HasPrefix(reply, "#") {
				c.T.Fatalf("INCR = %q, want a unique integer", reply)
			}
			seen[reply] = true
		}
		c.Client(hosts[0]).Expect(fmt.Sprint(len(seen)), "GET", "orders")
	}
}

func TestRotationUnderLoadWithAHostOff(t *testing.T) {
	for _, hosts := range []int{2, 3} {
		cluster.Run(t, clustertest.WithSettings(hosts, nil), func(c *cluster.Cluster) {
			old, off, all := securityOf(c, 1).Secrets[0], hosts, cluster.UpTo(hosts)
			c.Stop(off)
			stop := countOn(c, c.Running()...)
			subscriber := c.Client(hosts - 1)
			subscriber.Run("SUBSCRIBE news")
			rotateOn(c, hosts-1)
			time.Sleep(2 * time.Second)
			expectWaiting(c, 1, old, fmt.Sprintf("h%d (it is not linked)", off))

			c.Boot(off)
			time.Sleep(2 * time.Second)
			expectRotated(c, old, all...)
			stop()
			c.Client(off).Expect("#1", "PUBLISH", "news", "still there")

			c.PowerFail(all...)
			c.Boot(all...)
			expectRotated(c, old, all...)
		})
	}
}

// Rotating the secret of two hosts causes no failover, even after the takeover timeout, and invalidates the old
// invitation.
func TestRotationOfAPair(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		stop := countOn(c, 1, 2)
		for _, host := range []int{1, 2} {
			old := securityOf(c, 1).Secrets[0]
			rotateOn(c, host)
			time.Sleep(2 * time.Second)
			expectRotated(c, old, 1, 2)
		}
		stop()
		time.Sleep(40 * time.Second)
		if st, err := c.Nodes[2].History().Status(c.T.Context()); err != nil || !st.Healthy || c.AwaitPrimary() != 1 {
			t.Errorf("problems after the rotation = %+v, %v; want a healthy cluster with h1 as primary", st.Problems, err)
		}

		c.Start(3) // with the old invitation
		time.Sleep(5 * time.Second)
		if links := c.Nodes[3].Status().Endpoints[0].Links; len(links) > 0 {
			t.Errorf("the old invitation still links: %+v", links)
		}
	})
}

func TestRotationsThatBeginAtOnce(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
		old := securityOf(c, 1).Secrets[0]
		for host := 1; host <= 3; host++ {
			rotateOn(c, host)
		}
		time.Sleep(2 * time.Second)
		expectRotated(c, old, 1, 2, 3)
	})
}

func TestRotationReachesTheWitnessAndNoRemovedHost(t *testing.T) {
	withWitnessAndRemovedHost(t, func(*cluster.Cluster) {}, func(c *cluster.Cluster) {
		old := securityOf(c, 1).Secrets[0]
		if err := node.OfNode(c.Nodes[3].Node).Rotate(c.T.Context()); err == nil {
			t.Error("a removed host has begun a rotation")
		}
		rotateOn(c, 4)
		time.Sleep(2 * time.Second)
		expectRotated(c, old, 1, 2, 4)
		if st := c.Nodes[3].Status().Endpoints[0]; len(st.Links) > 0 || !slices.Equal(st.Security.Secrets, []string{old}) {
			t.Errorf("the removed host has secrets %v and %d links, want only the old secret and no link", st.Security.Secrets, len(st.Links))
		}
		if st, err := c.Nodes[1].History().Status(c.T.Context()); err != nil || !st.Healthy {
			t.Errorf("problems after the rotation = %+v, %v; want none", st.Problems, err)
		}
	})
}

func TestRotationWaitsForAFailingDisk(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
		old := securityOf(c, 1).Secrets[0]
		c.Disks[3].SetFailure(syscall.EIO)
		rotateOn(c, 2)
		time.Sleep(time.Second)
		expectWaiting(c, 1, old, "h3 (the new secret cannot be stored")
		c.Disks[3].SetFailure(nil)
		time.Sleep(2 * time.Second)
		expectRotated(c, old, 1, 2, 3)
	})
}

func TestRotationEndsWhenTheMissingHostIsRemoved(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
		old := securityOf(c, 1).Secrets[0]
		rotateOn(c, 1)
		c.Kill(1) // kill the primary before any host has responded
		c.AwaitPrimary()
		rotateOn(c, 2)
		if _, err := c.Nodes[2].RemoveHost(c.T.Context(), "h1"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		expectRotated(c, old, 2, 3)
	})
}

func TestRotationSendsNoSecretWhereALinkMayBePlain(t *testing.T) {
	file := func(host int) string {
		return fmt.Sprint(invitation.Regions, invitation.Endpoint, "AllowUnauthenticatedPeers=", host == 2, "\n")
	}
	cluster.Run(t, cluster.Options{File: file}, func(c *cluster.Cluster) {
		for host := range c.Nodes {
			err := node.OfNode(c.Nodes[host].Node).Rotate(c.T.Context())
			if err == nil || !strings.Contains(err.Error(), "allows unauthenticated peers") {
				t.Errorf("Rotate on h%d = %v, want an error about unauthenticated peers", host, err)
			}
		}
	})
}

// A host that is removed during a pending rotation already has that rotation's secret, so the secret is replaced again.
func TestExclusionReplacesAPendingRotation(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(5, nil), func(c *cluster.Cluster) {
		c.Stop(5)
		rotateOn(c, 1)
		time.Sleep(time.Second)
		known := securityOf(c, 4).Secrets
		// The exclusion alone must be enough, because a peer may learn of the removal only later.
		if err := node.OfNode(c.Nodes[2].Node).Rotate(c.T.Context(), "h4"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if _, err := c.Nodes[2].RemoveHost(c.T.Context(), "h4"); err != nil {
			t.Fatal(err)
		}
		c.Boot(5)
		time.Sleep(2 * time.Second)
		expectRotated(c, known[1], 1, 2, 3, 5)
		if got := securityOf(c, 4).Secrets; !slices.Equal(got, known) {
			t.Errorf("secrets of the removed host = %v, want only %v", got, known)
		}
	})
}

// A rotation would lock out a stopped light host, so that host is reported as a risk, even after a restart.
func TestStoppedLightHostIsARisk(t *testing.T) {
	file := func(host int) string {
		return fmt.Sprint(invitation.Regions, invitation.Endpoint, "Light=", host == 3, "\n")
	}
	cluster.Run(t, cluster.Options{Hosts: 3, File: file}, func(c *cluster.Cluster) {
		isRisk := func() bool {
			return slices.ContainsFunc(node.OfNode(c.Nodes[1].Node).RotationPlan().Risks, func(r cache.AwaitedHost) bool {
				return strings.HasPrefix(r.Name, "h3/") && strings.Contains(r.Why, "light host")
			})
		}
		if isRisk() {
			t.Error("the running light host is reported as stopped")
		}
		c.Stop(3)
		c.Restart(1)
		if !isRisk() {
			t.Error("the stopped light host is not reported after a restart")
		}
		rotateOn(c, 1)
		time.Sleep(2 * time.Second)
		if isRisk() {
			t.Error("the light host is still reported after a rotation has locked it out")
		}
	})
}

// The hosts that a takeover has removed still have a quorum of their own. No rotation may keep them from learning
// of the takeover, whether it began before the takeover or afterwards.
func TestRotationSparesTheHostsThatATakeoverRemoved(t *testing.T) {
	for name, beginsFirst := range map[string]bool{"pending": true, "new": false} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
				old := securityOf(c, 2).Secrets[0]
				c.Kill(1)
				c.Kill(3)
				if beginsFirst {
					rotateOn(c, 2)
				}
				time.Sleep(5 * time.Second)
				clustertest.TakeOver(c, 2)
				if err := node.OfNode(c.Nodes[2].Node).Rotate(c.T.Context(), "h1"); err == nil || !strings.Contains(err.Error(), "second cluster") {
					t.Errorf("Rotate after the takeover = %v, want a refusal", err)
				}
				c.Client(2).Expect("OK", "SET", "k", "new")
				time.Sleep(5 * time.Second)

				c.Boot(1, 3)
				time.Sleep(10 * time.Second)
				c.Client(1).Expect("new", "GET", "k")
				if !beginsFirst {
					rotateOn(c, 2)
					time.Sleep(2 * time.Second)
				}
				expectRotated(c, old, 1, 2, 3)
			})
		})
	}
}

// A host that was removed while it was down must not be told to take over, which would leave two clusters.
func TestLockedOutHostIsNotAdvisedToTakeOver(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, map[int]string{3: "Witness=true"}), func(c *cluster.Cluster) {
		c.Kill(2)
		time.Sleep(5 * time.Second)
		if _, err := c.Nodes[1].RemoveHost(c.T.Context(), "h2"); err != nil {
			t.Fatal(err)
		}
		rotateOn(c, 1)
		time.Sleep(2 * time.Second)
		c.Start(2)
		time.Sleep(10 * time.Second)
		st, err := c.Nodes[2].History().Status(c.T.Context())
		if advice := fmt.Sprint(st.Problems); err != nil || strings.Contains(advice, "lateral takeover") || !strings.Contains(advice, "join --force") {
			t.Errorf("problems of the removed host = %s, %v; want lateral join --force as the remedy, and no takeover", advice, err)
		}
	})
}

// A rotation closes no link between the hosts that get the new secret. Writes with Acks=linked would not wait for a
// peer that is reconnecting.
func TestRotationKeepsTheLinks(t *testing.T) {
	cluster.Run(t, clustertest.WithSettings(3, nil), func(c *cluster.Cluster) {
		connections := func() (list []string) {
			for _, l := range c.Nodes[1].Status().Endpoints[0].Links {
				list = append(list, fmt.Sprint(l.PeerID, l.Since))
			}
			slices.Sort(list)
			return list
		}
		time.Sleep(2 * time.Second)
		want := connections()
		for host := 1; host <= 2; host++ {
			old := securityOf(c, 1).Secrets[0]
			rotateOn(c, host)
			time.Sleep(2 * time.Second)
			expectRotated(c, old, 1, 2, 3)
			if got := connections(); len(got) != 2 || !slices.Equal(got, want) {
				t.Errorf("links after rotation %d = %v, want the same two as before, %v", host, got, want)
			}
		}
	})
}

// A removed host that keeps running neither makes the remaining host unhealthy, nor delays that host's restart.
func TestLockedOutHostDoesNotIsolateTheLastHost(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		if _, err := c.Nodes[1].RemoveHost(c.T.Context(), "h2"); err != nil {
			t.Fatal(err)
		}
		rotateOn(c, 1)
		for _, when := range []string{"after the removal", "after a restart"} {
			time.Sleep(10 * time.Second)
			if st, err := c.Nodes[1].History().Status(c.T.Context()); err != nil || !st.Healthy {
				t.Errorf("problems %s = %+v, %v; want none", when, st.Problems, err)
			}
			c.Client(1).Expect("OK", "SET", "k", "v")
			c.Stop(1)
			c.Start(1)
		}
	})
}
