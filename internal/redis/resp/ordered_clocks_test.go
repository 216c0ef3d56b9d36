// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/secret"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// A skewedCluster has hosts with adjustable clocks, and a key "session" with a TTL of ten minutes.
type skewedCluster struct {
	*cluster.Cluster
	skews   [4]atomic.Int64
	written time.Time
	// startupLog is the length of host 1's log output once the cluster has formed. Earlier "link down" messages are
	// harmless: both hosts may dial at once, and then close the duplicate link.
	startupLog int
}

func (c *skewedCluster) setClock(host int, skew time.Duration) { c.skews[host].Store(int64(skew)) }

// checkTTLs checks on each host that "session" expires on time, or at most slack late, and that a new short TTL is
// accurate.
func (c *skewedCluster) checkTTLs(slack time.Duration) {
	c.T.Helper()
	c.AwaitPrimary()
	for _, host := range c.Running() {
		client := c.Client(host)
		reply := client.Do("PTTL", "session")
		left, _ := time.ParseDuration(strings.TrimPrefix(reply, "#") + "ms")
		late := left - time.Until(c.written.Add(10*time.Minute))
		if late < -25*time.Millisecond || late > slack+25*time.Millisecond {
			c.T.Fatalf("PTTL on h%d is %s, which is off by %v", host, reply, late)
		}
		client.Run("SET brief 1 PX 1000")
		time.Sleep(900 * time.Millisecond)
		client.Expect("#1", "EXISTS", "brief")
		time.Sleep(200 * time.Millisecond)
		client.Expect("#0", "EXISTS", "brief")
	}
}

func (c *skewedCluster) checkLinkLasted() {
	c.T.Helper()
	if strings.Contains(c.Nodes[1].Log()[c.startupLog:], "link down") {
		c.T.Error("the link went down, want it to survive the clock skew")
	}
}

// eachWrongClock runs a test for each of two hosts with several clock skews. If atBoot is set, the skew applies
// from startup. Otherwise the test applies it.
func eachWrongClock(t *testing.T, o cluster.Options, atBoot bool, test func(c *skewedCluster, host int, skew time.Duration)) {
	for host := 1; host <= 2; host++ {
		for _, skew := range []time.Duration{2 * time.Hour, -48 * time.Hour, -700 * time.Millisecond} {
			t.Run(fmt.Sprintf("h%d by %v", host, skew), func(t *testing.T) {
				c := new(skewedCluster)
				if atBoot {
					c.setClock(host, skew)
				}
				o.ConfigureNode = func(host int, config *lateral.Config) {
					config.Now = func() time.Time { return time.Now().Add(time.Duration(c.skews[host].Load())) }
				}
				cluster.Run(t, o, func(started *cluster.Cluster) {
					c.Cluster, c.written, c.startupLog = started, time.Now(), len(started.Nodes[1].Log())
					c.Client(2).Run("SET session 1 EX 600")
					time.Sleep(3 * time.Second)
					test(c, host, skew)
				})
			})
		}
	}
}

func TestWrongClockAtBoot(t *testing.T) {
	eachWrongClock(t, cluster.Options{}, true, func(c *skewedCluster, host int, skew time.Duration) {
		c.checkTTLs(0)
		if seen := c.Nodes[3-host].Status().Endpoints[0].Links[0].Skew; (seen - skew).Abs() > 10*time.Millisecond {
			c.T.Errorf("skew reported by the peer = %v, want %v", seen, skew)
		}
		c.setClock(host, 0)
		c.checkTTLs(0)
		c.checkLinkLasted()
		c.Client(2).Run(fmt.Sprint("PEXPIREAT session ", c.written.Add(10*time.Minute).UnixMilli()))
		c.Kill(1)
		c.checkTTLs(0)
		c.Boot(1)
		c.checkTTLs(0)
	})
}

func TestWrongClockByStep(t *testing.T) {
	eachWrongClock(t, cluster.Options{}, false, func(c *skewedCluster, host int, skew time.Duration) {
		c.setClock(host, skew)
		c.checkTTLs(0)
		c.Client(3 - host).Run(fmt.Sprint("PEXPIREAT session ", c.written.Add(10*time.Minute).UnixMilli()))
		c.checkLinkLasted()
		for primary := 1; primary <= 2; primary++ {
			c.Kill(primary)
			c.checkTTLs(0)
			c.Boot(primary)
			c.checkTTLs(0)
		}
	})
}

func TestWrongClockAfterAllHaveStopped(t *testing.T) {
	eachWrongClock(t, cluster.Options{}, false, func(c *skewedCluster, host int, skew time.Duration) {
		c.Stop(2)
		c.Stop(1)
		c.setClock(host, skew)
		time.Sleep(time.Minute)
		slack := time.Duration(0)
		if skew < 0 { // a clock that was set back hides the downtime, so the key may expire late
			slack = time.Since(c.written)
		}
		c.Boot(1, 2)
		c.checkTTLs(slack)
		c.Kill(1)
		c.checkTTLs(slack)
	})
}

// A hello that is delayed while the hosts restart is not mistaken for a clock that is behind.
func TestDelayedHelloLengthensNoTTL(t *testing.T) {
	for _, uninvited := range []bool{false, true} {
		for from := 1; from <= 2; from++ {
			t.Run(fmt.Sprintf("from h%d, without TLS %t", from, uninvited), func(t *testing.T) {
				cluster.Run(t, cluster.Options{Uninvited: uninvited}, func(started *cluster.Cluster) {
					c := &skewedCluster{Cluster: started, written: time.Now()}
					c.Client(1).Run("SET session 1 EX 600")
					time.Sleep(3 * time.Second)
					c.Kill(1)
					c.Kill(2)
					c.Delay(from, 3-from, 700*time.Millisecond)
					c.Start(1)
					c.Start(2)
					time.Sleep(15 * time.Second)
					c.Delay(from, 3-from, cluster.Hop)
					time.Sleep(10 * time.Second)
					c.checkTTLs(0)
				})
			})
		}
	}
}

// Discovery works despite clock skew, which puts wrong timestamps in the authenticated announcements.
func TestWrongClockInDiscovery(t *testing.T) {
	file := invitation.Regions + "jcs.auxiliary.LTCP.attributes.ClusterSecret=" + secret.New().Text() + "\n"
	eachWrongClock(t, cluster.Options{Uninvited: true, File: cluster.Same(file)}, true, func(c *skewedCluster, _ int, _ time.Duration) {
		c.checkTTLs(0)
		c.checkLinkLasted()
	})
}

func TestAbsoluteTimesCountByTheClientsHost(t *testing.T) {
	eachWrongClock(t, cluster.Options{}, true, func(c *skewedCluster, wrong int, skew time.Duration) {
		for host, skew := range map[int]time.Duration{wrong: skew, 3 - wrong: 0} {
			client, end := c.Client(host), fmt.Sprint(time.Now().Add(skew+time.Hour).UnixMilli())
			client.Run("MSET a 1 b 1 c 1", "PEXPIREAT a "+end, "SET d 1 PXAT "+end)
			client.Expect("#1", "EVAL", "return redis.call('PEXPIREAT', 'b', ARGV[1])", "0", end)
			client.Expect("#1", "EVAL", "local t = redis.call('TIME') return redis.call('PEXPIREAT', 'c', (t[1] + 3600) * 1000 + math.floor(t[2] / 1000))", "0")
			clustertest.Dialogue(client, "TTL a -> #3600", "TTL b -> #3600", "TTL c -> #3600", "TTL d -> #3600", "PEXPIRETIME a -> #"+end)
		}
		const seconds = "redis.call('SET', 'a', 1) return tonumber(redis.call('TIME')[1])"
		first, _ := clustertest.Number(c.Client(1).Do("EVAL", seconds, "0"))
		second, _ := clustertest.Number(c.Client(2).Do("EVAL", seconds, "0"))
		if first == 0 || second < first || second > first+1 {
			c.T.Errorf("TIME in scripts from the two hosts = %d and %d, want them in order and at most 1s apart", first, second)
		}
	})
}
