// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lateral"
	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
)

// expectMesh checks that a host has the given number of links, and knows no members other than itself and those
// peers.
func expectMesh(c *cluster.Cluster, host, links int) {
	c.T.Helper()
	n := c.Nodes[host]
	if e := n.Status().Endpoints[0]; len(e.Links) != links || len(e.Members) != links+1 {
		c.T.Errorf("h%d has %d links and %d members, want %d and %d", host, len(e.Links), len(e.Members), links, links+1)
	}
	if mesh := n.Mesh(); !mesh.Complete || len(n.Silent()) > 0 {
		c.T.Errorf("h%d: missing links %+v, unresponsive hosts %+v; want none", host, mesh.Missing, n.Silent())
	}
}

func TestLightHostsLinkOnlyWithTheOthers(t *testing.T) {
	for name, named := range map[string]int{"with multicast": 0, "without": 2} {
		t.Run(name, func(t *testing.T) {
			cluster.Run(t, cluster.Options{Hosts: 5, Light: 3, Named: named, Together: true}, func(c *cluster.Cluster) {
				time.Sleep(30 * time.Second)
				for host, links := range map[int]int{1: 4, 2: 4, 3: 2, 4: 2, 5: 2} {
					expectMesh(c, host, links)
				}
				c.Partition(2, 3)
				time.Sleep(10 * time.Second)
				for _, host := range []int{1, 2, 3} {
					if missing := c.Nodes[host].Mesh().Missing; len(missing) != 1 {
						t.Errorf("h%d: missing links = %+v, want only the partitioned link", host, missing)
					}
				}
			})
		})
	}
}

// Light hosts, which only cache keys, normally do not connect to each other, but they do if one has invited the
// other. The extra link must not be reported as a fault, or duplicate entries in CLIENT LIST.
func TestLightHostThatAnotherHasInvited(t *testing.T) {
	clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
		time.Sleep(10 * time.Second)
		c.Client(3).Run("CLIENT SETNAME once")
		n := c.Nodes[4]
		if links, mesh := len(n.Status().Endpoints[0].Links), n.Mesh(); links != 3 || !mesh.Complete {
			t.Errorf("h4 has %d links and misses %+v, want 3 and a complete mesh", links, mesh.Missing)
		}
		if list := c.Client(4).Do("CLIENT", "LIST"); strings.Count(list, "name=once") != 1 {
			t.Errorf("want exactly one name=once in CLIENT LIST:\n%s", list)
		}
	}, func(o *cluster.Options) {
		o.ConfigureNode = func(host int, config *lateral.Config) {
			if host == 4 {
				config.CCF.Auxiliaries[0].Lateral.InvitedBy = []string{fmt.Sprint(cluster.Addr(3), ":", invitation.DefaultPort)}
			}
		}
	})
}

// Light (cache-only) hosts connect to each other if they have a region with Mode=invalidate, because the primary does
// not relay that region's changes.
func TestLightHostsWithOtherRegionsLinkWithAll(t *testing.T) {
	clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
		time.Sleep(5 * time.Second)
		expectMesh(c, 3, 3)
	}, func(o *cluster.Options) {
		o.File = cluster.Same(invitation.Regions + "jcs.region.Pages.cacheattributes.Mode=invalidate\n")
	})
}

func TestLightHostForgetsARemovedHost(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 4, Light: 4}, func(c *cluster.Cluster) {
		c.PowerFail(3)
		time.Sleep(10 * time.Second)
		if c.Nodes[4].Mesh().Complete {
			t.Error("the mesh is reported as complete while a host is off")
		}
		if _, err := c.Nodes[1].RemoveHost(c.T.Context(), "h3"); err != nil {
			c.T.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		expectMesh(c, 4, 2)
	})
}

// PUBLISH, SCRIPT LOAD, ACL and CLIENT commands on one light (cache-only) host take effect on another. The links to
// the receiving host are slow, to expose a command that replies too early.
func TestLightHostsReachEachOther(t *testing.T) {
	clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
		light, far, victim, subscriber := c.Client(3), c.Client(4), c.Client(4), clustertest.SubscriberAt(c, 4)
		victim.Run("CLIENT SETNAME victim")
		c.Delay(1, 4, slowHop)
		c.Delay(2, 4, slowHop)
		clustertest.Dialogue(light, "PUBLISH c 1 -> #1", "PUBSUB NUMSUB c d -> [c #1 d #0]", "PUBSUB CHANNELS -> [c]")
		clustertest.ExpectLast(light, "[#1]", "MULTI", "PUBLISH c 2", "EXEC")
		light.Try("MULTI", "CLIENT GETNAME", "PUBLISH c 3", "EXEC")
		for n := range 3 {
			clustertest.ExpectMessage(subscriber, n+1)
		}

		far.Expect("[#1]", "SCRIPT", "EXISTS", light.Do("SCRIPT", "LOAD", "return 1"))
		light.Run("ACL SETUSER app on >secret +@all")
		far.Expect("OK", "AUTH", "app", "secret")

		if list := light.Do("CLIENT", "LIST"); strings.Count(list, "name=victim") != 1 {
			t.Errorf("want exactly one name=victim in CLIENT LIST:\n%s", list)
		}
		light.Expect("#1", "CLIENT", "KILL", "ID", strings.TrimPrefix(victim.Do("CLIENT", "ID"), "#"))
		expectDisconnected(victim)
	})
}

func TestSilentLightHostFailsTheRequestOfAnother(t *testing.T) {
	clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
		subscriber := clustertest.SubscriberAt(c, 1)
		c.Client(4).Run("PUBLISH c first")
		clustertest.ExpectMessage(subscriber, "first")
		c.Delay(4, 1, slowHop) // the primary must get the request before it sees the link close
		c.PowerFail(4)
		if reply := c.Client(3).Do("CLIENT", "LIST"); !strings.Contains(reply, "the link with h4 has closed") {
			t.Errorf("CLIENT LIST = %s, want an error about the link with h4", reply)
		}
		time.Sleep(10 * time.Second)
		c.Client(3).Expect("#1", "PUBLISH", "c", "nothing was missed")
		clustertest.ExpectMessage(subscriber, "nothing was missed")
	})
}

// Messages published on a light (cache-only) host stay in order during a partition or crash. Each run starts the
// fault slightly later, to hit a different stage of delivery.
func TestMessagesOfALightHostStayInOrder(t *testing.T) {
	faults := map[string]func(c *cluster.Cluster){
		"the primary is cut off":   func(c *cluster.Cluster) { c.Isolate(1) },
		"the primary is deaf":      func(c *cluster.Cluster) { deafen(c, 1) },
		"the primary is killed":    func(c *cluster.Cluster) { c.Kill(1) },
		"its host is cut off":      func(c *cluster.Cluster) { c.Isolate(4) },
		"another light is cut off": func(c *cluster.Cluster) { c.Isolate(5) },
		"another light loses only the primary": func(c *cluster.Cluster) {
			c.Net.Cut(cluster.Addr(1), cluster.Addr(5))
			c.Partition(1, 5)
			c.Client(2).Send("FAILOVER")
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for step := 0; step < 24; step += lab.Count(7, 1) {
				cluster.Run(t, cluster.Options{Hosts: 5, Light: 4}, func(c *cluster.Cluster) {
					var clients sync.WaitGroup
					var stop atomic.Bool
					for _, host := range []int{2, 4, 5} {
						subscriber := clustertest.SubscriberAt(c, host)
						clients.Go(func() { followNumbers(c, host, subscriber) })
					}
					publisher := c.Client(4)
					clients.Go(func() { publishNumbers(publisher, &stop) })
					healing := time.After(3 * time.Second)
					time.Sleep(time.Duration(step)*cluster.Hop + cluster.Hop/2)
					fault(c)
					<-healing
					c.Heal()
					time.Sleep(5 * time.Second)
					stop.Store(true)
					clients.Wait()
				})
			}
		})
	}
}
