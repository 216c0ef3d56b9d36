// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/internal/cluster/invitation"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/respconn"
)

// outsiders are the numbers of simulated machines that run clients but no Lateral server.
var outsiders = []int{101, 102, 103, 104, 105, 106, 107, 108, 109, 110, 111, 112}

// runWithDiscovery runs a test on a cluster with Sentinel and Cluster discovery enabled. It first waits ten seconds,
// so that the hosts know each other's addresses and are offered to clients.
func runWithDiscovery(t *testing.T, o cluster.Options, test func(c *cluster.Cluster)) {
	o.ClientFailover = true
	cluster.Run(t, o, func(c *cluster.Cluster) {
		time.Sleep(10 * time.Second)
		test(c)
	})
}

// offeredTo connects from machine number from to host number asked, and returns the host that is advertised as the
// master, or 0 for none. It fails the test if SENTINEL and CLUSTER SLOTS disagree.
func offeredTo(c *cluster.Cluster, from, asked int) int {
	c.T.Helper()
	data := c.ClientFrom(from, asked, cluster.ClusterPort)
	defer data.Close()
	master, slots := "a closed port", data.Do("CLUSTER", "SLOTS")
	conn, err := c.Net.Host(cluster.Addr(from)).Dial(c.T.Context(), fmt.Sprint(cluster.Addr(asked), ":", cluster.SentinelPort))
	if err == nil {
		defer conn.Close()
		master = respconn.New(c.T, conn).Words("SENTINEL get-master-addr-by-name shop")
	}
	if err != nil && strings.HasPrefix(slots, "-CLUSTERDOWN") {
		return 0
	}
	for _, host := range cluster.UpTo(9) {
		ip := cluster.Addr(host)
		if master == fmt.Sprintf("[%s 6379]", ip) && strings.HasPrefix(slots, fmt.Sprintf("[[#0 #16383 [%s #7379 ", ip)) {
			return host
		}
	}
	c.T.Fatalf("h%d answers a client on h%d with %s as a Sentinel, and %s as a Cluster", asked, from, master, slots)
	return 0
}

// agreedHost returns the host that is advertised as the master to a client on machine number from. It fails the test
// unless all hosts in asked agree.
func agreedHost(c *cluster.Cluster, from int, asked ...int) int {
	c.T.Helper()
	first := offeredTo(c, from, asked[0])
	for _, host := range asked[1:] {
		if other := offeredTo(c, from, host); other != first {
			c.T.Fatalf("a client on h%d gets h%d from h%d, but h%d from h%d", from, first, asked[0], other, host)
		}
	}
	return first
}

func expectOffer(c *cluster.Cluster, want, from int, asked ...int) {
	c.T.Helper()
	if got := agreedHost(c, from, asked...); got != want {
		c.T.Fatalf("a client on h%d gets h%d, want h%d", from, got, want)
	}
}

// expectNeverOffered checks that each client on a machine without a server is directed to some master other than
// host.
func expectNeverOffered(c *cluster.Cluster, host int, asked ...int) {
	c.T.Helper()
	for _, from := range outsiders {
		if got := agreedHost(c, from, asked...); got == host || got == 0 {
			c.T.Fatalf("a client on h%d gets h%d, want a host other than the excluded host", from, got)
		}
	}
}

func subscribeToSwitches(c *cluster.Cluster, from, to int) *respconn.Conn {
	conn := c.ClientFrom(from, to, cluster.SentinelPort)
	conn.Expect("[subscribe +switch-master #1]", "SUBSCRIBE", "+switch-master")
	return conn
}

func expectSwitch(c *cluster.Cluster, subscriber *respconn.Conn, from, to int, within time.Duration) {
	c.T.Helper()
	subscriber.SetReadDeadline(time.Now().Add(within))
	want := fmt.Sprintf("[message +switch-master mymaster %s 6379 %s 6379]", cluster.Addr(from), cluster.Addr(to))
	if got := subscriber.Receive(); got != want {
		c.T.Fatalf("got %s, want %s", got, want)
	}
}

func expectNoSwitch(c *cluster.Cluster, subscriber *respconn.Conn) {
	c.T.Helper()
	subscriber.SetDeadline(time.Now().Add(time.Minute))
	subscriber.Expect("[pong quiet]", "PING", "quiet")
}

func TestClientsGetTheirOwnHost(t *testing.T) {
	runWithDiscovery(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		for _, host := range c.Running() {
			expectOffer(c, host, host, 1, 2, 3)
			c.Client(host).Expect(c.ClientFrom(1, host, cluster.SentinelPort).Words("SENTINEL myid"), "LATERAL.CHECK", "ID")
		}
		used := map[int]bool{}
		for _, from := range outsiders {
			used[agreedHost(c, from, 1, 2, 3)] = true
		}
		if used[0] || len(used) < 2 {
			t.Errorf("clients on other machines get the hosts %v, want at least two hosts and never 0", used)
		}
	})
}

func TestClientsFailOverAndReturn(t *testing.T) {
	for _, stop := range []string{"kill", "stop"} {
		for lost := 1; lost <= 2; lost++ {
			t.Run(fmt.Sprint(stop, " h", lost), func(t *testing.T) {
				runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
					other := 3 - lost
					moved, unmoved := subscribeToSwitches(c, lost, other), subscribeToSwitches(c, other, other)
					c.Client(lost).Expect("#1", "INCR", "n")
					if stop == "kill" {
						c.Kill(lost)
					} else {
						c.Stop(lost)
					}
					expectSwitch(c, moved, lost, other, time.Second)
					c.ClientFrom(lost, other, cluster.RedisPort).Expect("#2", "INCR", "n")
					expectOffer(c, other, lost, other)

					// New connections are directed to the restarted host at once, but +switch-master is published only after that host
					// has been up for a few seconds.
					c.Boot(lost)
					time.Sleep(time.Second)
					expectOffer(c, lost, lost, 1, 2)
					expectNoSwitch(c, moved)
					late := subscribeToSwitches(c, lost, other)
					expectSwitch(c, moved, other, lost, 3*time.Second)
					expectSwitch(c, late, other, lost, 3*time.Second)
					expectNoSwitch(c, unmoved)
				})
			})
		}
	}
}

// A host that returns is not reported as down again. On slow links, it and its peers dial each other at once, and
// each pair then replaces one link by the other.
func TestReturningHostIsNotReportedAsDown(t *testing.T) {
	lab.Slow(t)
	for seed := range lab.Count(10, 60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 1))
			runWithDiscovery(t, clustertest.PairWithWitness(), func(c *cluster.Cluster) {
				c.Client(1).Run("CONFIG SET down-after 4s") // no host is suspected because of the delays
				for _, lost := range []int{2, 1} {
					c.Kill(lost)
					time.Sleep(6*time.Second + time.Duration(random.IntN(9000))*time.Millisecond)
					for _, pair := range [][2]int{{1, 2}, {1, 3}, {2, 1}, {2, 3}, {3, 1}, {3, 2}} {
						c.Delay(pair[0], pair[1], time.Duration(random.IntN(150))*time.Millisecond)
					}
					subscriber := c.ClientFrom(1, 3, cluster.SentinelPort)
					subscriber.Expect("[subscribe +sdown #1]", "SUBSCRIBE", "+sdown")
					c.Boot(lost)
					time.Sleep(15 * time.Second)
					expectNoSwitch(c, subscriber)
					expectOffer(c, lost, lost, 1, 2)
				}
			})
		})
	}
}

func TestUnresponsiveHostsAreNotOffered(t *testing.T) {
	lab.Slow(t)
	faults := map[string]func(c *cluster.Cluster, host int){
		"paused":      func(c *cluster.Cluster, host int) { c.Throttle(host, time.Nanosecond, 20*time.Second) },
		"partitioned": (*cluster.Cluster).Isolate,
	}
	for name, fault := range faults {
		for role, lost := range map[string]int{"primary": 1, "replica": 3} {
			t.Run(name+" "+role, func(t *testing.T) {
				runWithDiscovery(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
					fault(c, lost)
					time.Sleep(3 * time.Second)
					expectNeverOffered(c, lost, 2, 4-lost)
					time.Sleep(time.Second) // The Sentinel port bridges an election before it closes.
					expectOffer(c, 0, lost, lost)

					c.Throttle(lost, 0, 0)
					c.Heal()
					time.Sleep(2 * time.Minute) // a host that was slow must stay responsive for a while before it is offered again
					expectOffer(c, lost, lost, 1, 2, 3)
				})
			})
		}
	}
}

func TestHostsAgreeDespiteABrokenLink(t *testing.T) {
	runWithDiscovery(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		before := map[int]int{}
		for _, from := range outsiders {
			before[from] = agreedHost(c, from, 1, 2, 3)
		}
		c.Partition(2, 3)
		time.Sleep(20 * time.Second)
		for _, from := range outsiders {
			expectOffer(c, before[from], from, 1, 2, 3)
		}
	})
}

func TestHostWithoutPrimaryOffersNothing(t *testing.T) {
	runWithDiscovery(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.PowerFail(1, 2, 3)
		c.Start(2)
		time.Sleep(5 * time.Second)
		expectOffer(c, 0, 2, 2)
		c.Boot(1, 3)
		c.AwaitPrimary()
		time.Sleep(time.Second)
		expectOffer(c, 2, 2, 1, 2, 3)
	})
}

// A removed host that boots again must not stop the clients that still list its Sentinel port. Once it has
// gone, the other hosts must not wait for its files, however late it came back.
func TestRemovedHostThatBootsAgainLeavesNothingBehind(t *testing.T) {
	runWithDiscovery(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		c.Kill(1)
		time.Sleep(5 * time.Second)
		if _, err := c.Nodes[2].RemoveHost(c.T.Context(), "h1"); err != nil {
			c.T.Fatal(err)
		}
		time.Sleep(2 * time.Minute)
		c.Start(1)
		time.Sleep(10 * time.Second)
		expectOffer(c, 0, 2, 1)

		c.Stop(1)
		time.Sleep(5 * time.Second)
		for _, host := range c.Running() {
			c.Restart(host)
			c.AwaitPrimary()
		}
		time.Sleep(time.Minute)
		for host, n := range c.Nodes {
			if stable := n.Status().Endpoints[0].Stable; !stable.Known || stable.Millis > 30_000 {
				c.T.Errorf("the frontier of h%d is %+v, want it known and recent", host, stable)
			}
			if left, _ := n.Forget("h1"); len(left) > 0 {
				c.T.Errorf("h%d still knows %+v, want nothing left to forget", host, left)
			}
		}
	})
}

func TestWitnessIsNeverOffered(t *testing.T) {
	file := func(host int) string { return fmt.Sprintf("%sWitness=%v\n", invitation.Regions, host == 3) }
	runWithDiscovery(t, cluster.Options{Hosts: 3, File: file}, func(c *cluster.Cluster) {
		expectNeverOffered(c, 3, 1, 2, 3)
		if got := agreedHost(c, 3, 1, 2, 3); got != 1 && got != 2 {
			t.Errorf("a client on the witness gets h%d, want h1 or h2", got)
		}
		if nodes := c.ClientFrom(3, 3, cluster.ClusterPort).Do("CLUSTER", "NODES"); strings.Contains(nodes, cluster.Addr(3).String()) {
			t.Errorf("CLUSTER NODES has the address of the witness:\n%s", nodes)
		}
		subscriber := subscribeToSwitches(c, 1, 3)
		c.Kill(1)
		expectSwitch(c, subscriber, 1, 2, time.Second)
	})
}

func TestLightHostIsOfferedToItsOwnClients(t *testing.T) {
	runWithDiscovery(t, cluster.Options{Hosts: 3, Light: 3}, func(c *cluster.Cluster) {
		expectOffer(c, 3, 3, 1, 2, 3)
		expectNeverOffered(c, 3, 1, 2, 3)
		c.Kill(3)
		time.Sleep(time.Second)
		if got := agreedHost(c, 3, 1, 2); got != 1 && got != 2 {
			t.Errorf("a client of the dead light host gets h%d, want h1 or h2", got)
		}
	})
}

func TestHostWithoutDiscoveryIsNotOffered(t *testing.T) {
	runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.ClientFailover = false
		c.Restart(2)
		time.Sleep(time.Second)
		expectOffer(c, 1, 2, 1)
		c.Client(2).Expect("-ERR This instance has cluster support disabled", "CLUSTER", "SLOTS")
	})
}

func TestClusterModeKeepsOrdinaryClientsWorking(t *testing.T) {
	runWithDiscovery(t, cluster.Options{ClusterEnabled: true}, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("SELECT 3", "MSET a 1 b 2", "ASKING", "ACL SETUSER app on >secret ~* +get")
		client.Expect("[cluster-enabled yes]", "CONFIG", "GET", "cluster-enabled")
		if info := client.Do("INFO", "cluster"); !strings.Contains(info, "cluster_enabled:1") {
			t.Errorf("INFO cluster = %s, want cluster_enabled:1", info)
		}
		expectInReply(client, "CLUSTER NODES", cluster.Addr(1).String()+":6379@")
		expectInReply(client, "INFO server", "redis_mode:standalone")
		client.Run("AUTH app secret")
		client.Expect("#12182", "CLUSTER", "KEYSLOT", "foo")

		c.Client(1).Run("CONFIG SET requirepass secret")
		if got := c.Client(2).Do("CLUSTER", "SLOTS"); !strings.HasPrefix(got, "-NOAUTH") {
			t.Errorf("CLUSTER SLOTS without a login = %s, want NOAUTH", got)
		}
	})
}

func expectInReply(c *respconn.Conn, request, want string) {
	c.T.Helper()
	if got := c.Words(request); !strings.Contains(got, want) {
		c.T.Errorf("%s = %q, want %q in it", request, got, want)
	}
}

// Client libraries detect Redis Cluster with several commands. Each command must report cluster mode on the Cluster
// port, and standalone mode on the ordinary port.
func TestClusterPortIsHiddenFromOrdinaryClients(t *testing.T) {
	runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
		for request, want := range map[string][2]string{
			"CLUSTER INFO":               {"cluster support disabled", "cluster_state:ok"},
			"ASKING":                     {"cluster support disabled", "OK"},
			"INFO cluster":               {"cluster_enabled:0", "cluster_enabled:1"},
			"INFO":                       {"redis_mode:standalone", "redis_mode:cluster"},
			"HELLO":                      {"mode standalone", "mode cluster"},
			"CONFIG GET cluster-enabled": {" no]", " yes]"},
		} {
			expectInReply(c.Client(2), request, want[0])
			expectInReply(c.ClientFrom(2, 2, cluster.ClusterPort), request, want[1])
		}
	})
}

func TestClusterClientsCountEachSubscriberOnce(t *testing.T) {
	runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
		for host := 1; host <= 2; host++ {
			c.ClientFrom(2, host, cluster.ClusterPort).Run("SUBSCRIBE news", "SSUBSCRIBE news", "PSUBSCRIBE n*")
		}
		time.Sleep(time.Second)
		master, replica := c.ClientFrom(2, 2, cluster.ClusterPort), c.ClientFrom(2, 1, cluster.ClusterPort)
		for request, total := range map[string]string{"PUBSUB NUMSUB news": "#2", "PUBSUB SHARDNUMSUB news": "#2", "PUBSUB NUMPAT": "#1"} {
			expectInReply(master, request, total)
			expectInReply(replica, request, "#0")
			expectInReply(c.ClientFrom(2, 1, cluster.RedisPort), request, total)
		}
		if got := strings.Count(master.Words("CLIENT LIST")+replica.Words("CLIENT LIST"), " sub=1"); got != 2 {
			t.Errorf("subscribers in CLIENT LIST of both hosts = %d, want 2", got)
		}
	})
}

// A client with an outdated slot map must not be told that there are no subscribers.
func TestFormerMasterDoesNotCountZeroSubscribers(t *testing.T) {
	runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Client(1).Run("SUBSCRIBE news")
		c.Kill(2)
		conn := c.ClientFrom(2, 1, cluster.ClusterPort)
		time.Sleep(3 * time.Second)
		c.Boot(2)
		time.Sleep(time.Second)
		conn.Run("SET k v")
		if got := conn.Try("PUBSUB NUMSUB news"); got != "" {
			t.Errorf("PUBSUB NUMSUB on the former master = %s, want a closed connection", got)
		}
	})
}

// Lettuce prefers the node with the fewest clients, and skips replicas at replication offset 0. INFO reports values
// to Lettuce's topology connection that keep the client on its local host.
func TestLettuceClusterStaysOnItsOwnHost(t *testing.T) {
	runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
		master, replica := c.ClientFrom(2, 2, cluster.ClusterPort), c.ClientFrom(2, 1, cluster.ClusterPort)
		master.Run("SET k v", "CLIENT SETNAME lettuce#ClusterTopologyRefresh")
		replica.Run("CLIENT SETNAME lettuce#ClusterTopologyRefresh")
		expectInReply(master, "INFO", "connected_clients:0\r")
		expectInReply(replica, "INFO", "connected_clients:1\r")
		expectInReply(replica, "INFO", "master_repl_offset:0\r")
	})
}

func TestDownHostStaysListedUntilItIsRemoved(t *testing.T) {
	for _, stop := range []string{"kill", "stop", "kill, and restart the asked host"} {
		t.Run(stop, func(t *testing.T) {
			runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
				if stop == "stop" {
					c.Stop(1)
				} else {
					c.Kill(1)
				}
				time.Sleep(15 * time.Minute) // replication forgets a process after ten minutes
				if strings.Contains(stop, "restart") {
					c.Restart(2)
					time.Sleep(time.Minute)
				}
				down := cluster.Addr(1).String()
				sentinel, data := c.ClientFrom(2, 2, cluster.SentinelPort), c.ClientFrom(2, 2, cluster.ClusterPort)
				expectInReply(sentinel, "SENTINEL master shop", "num-slaves 1 num-other-sentinels 1")
				expectInReply(sentinel, "SENTINEL replicas shop", "flags s_down,slave,disconnected")
				expectInReply(sentinel, "SENTINEL sentinels shop", "flags s_down,sentinel,disconnected")
				expectInReply(data, "CLUSTER NODES", down+":7379@0 slave,fail ")
				for _, step := range []struct {
					request string
					listed  bool
				}{{"PING", false}, {"CLIENT SETINFO LIB-NAME redis-py", true}, {"READONLY", false}} {
					data.Run(step.request)
					if got := strings.Contains(data.Words("CLUSTER SLOTS"), down); got != step.listed {
						t.Errorf("after %s, CLUSTER SLOTS lists the failed host: %v, want %v", step.request, got, step.listed)
					}
				}

				if _, err := c.Nodes[2].RemoveHost(c.T.Context(), "h1"); err != nil {
					c.T.Fatal(err)
				}
				time.Sleep(time.Second)
				expectInReply(sentinel, "SENTINEL master shop", "num-slaves 0 num-other-sentinels 0")
			})
		})
	}
}

func TestSubscriberReturnsToItsOwnHost(t *testing.T) {
	for _, port := range []uint16{cluster.RedisPort, cluster.ClusterPort} {
		runWithDiscovery(t, cluster.Options{}, func(c *cluster.Cluster) {
			subscribe := func(from int) *respconn.Conn {
				conn := c.ClientFrom(from, 1, port)
				conn.Run("SUBSCRIBE news")
				time.Sleep(2 * time.Second)
				return conn
			}
			staying := map[string]*respconn.Conn{"a subscriber from before the outage": subscribe(2)}
			c.Kill(2)
			staying["a client without subscriptions"] = c.ClientFrom(2, 1, port)
			staying["a local subscriber"], staying["a subscriber without a host"] = subscribe(1), subscribe(outsiders[0])
			displaced, between, reused := subscribe(2), subscribe(2), subscribe(2)
			between.Run("UNSUBSCRIBE news")
			reused.Run("UNSUBSCRIBE news", "GET k")
			staying["a former subscriber that runs other commands"] = reused

			c.Boot(2)
			time.Sleep(2 * time.Second)
			if displaced.Try("PING") == "" {
				t.Errorf("port %d: the subscriber was disconnected before its host was stable", port)
			}
			time.Sleep(6 * time.Second)
			if displaced.Try("PING") != "" {
				t.Errorf("port %d: the subscriber is still on the other host", port)
			}
			if between.Try("PING") != "" {
				t.Errorf("port %d: the client between two subscriptions is still on the other host", port)
			}
			staying["a subscriber that came again"] = subscribe(2)
			for who, conn := range staying {
				if conn.Try("PING") == "" {
					t.Errorf("port %d: %s was disconnected", port, who)
				}
			}
		})
	}
}

func TestProxyCheckReportsOnlyItsOwnHost(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3, Light: 3}, func(c *cluster.Cluster) {
		expect := func(want string, hosts ...int) {
			t.Helper()
			for _, host := range hosts {
				conn := c.Client(host)
				conn.SetDeadline(time.Now().Add(time.Second))
				conn.Expect(want, "LATERAL.CHECK")
			}
		}
		c.Client(1).Run("CONFIG SET requirepass secret", "CLIENT PAUSE 5000")
		expect("SERVING", 1, 2, 3)
		c.Isolate(1)
		time.Sleep(4 * time.Second)
		expect("PAUSED", 2, 3)
		time.Sleep(8 * time.Second)
		expect("UNAVAILABLE", 2, 3)
		clustertest.TakeOver(c, 2)
		time.Sleep(time.Second)
		expect("SERVING", 2, 3)
	})
}
