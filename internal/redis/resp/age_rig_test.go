// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// An agingCluster simulates months of uptime by moving its hosts' wall clocks forward. Sleeping in virtual time would
// be too slow, because every heartbeat would still run.
type agingCluster struct {
	*cluster.Cluster
	today  atomic.Int64
	frozen atomic.Int64 // the host whose clock does not skip days, or 0 for none

	want map[string]wantedKey // the keys that a single Redis server would hold
}

type wantedKey struct {
	value string // in the format of contentsOf
	ends  int    // the first day on which the key has expired, or 0 for never
}

// Pass invited as the configuration file to get the cluster that lateral invite and lateral join create.
const invited = ""

func inAgingCluster(t *testing.T, hosts int, file string, test func(c *agingCluster)) {
	c := &agingCluster{want: map[string]wantedKey{}}
	o := cluster.Options{Hosts: hosts, Together: strings.Contains(file, "Mode=exact")}
	o.Skipped = func(host int) time.Duration { return time.Until(c.now(host)) }
	if file != invited {
		o.Uninvited, o.Map = true, cluster.Same("0=Aging")
		o.File = func(host int) string { return strings.ReplaceAll(file, "HOST", fmt.Sprint(host)) }
	}
	cluster.Run(t, o, func(started *cluster.Cluster) {
		c.Cluster = started
		test(c)
	})
}

func (c *agingCluster) now(host int) time.Time {
	if c.frozen.Load() == int64(host) {
		return time.Now()
	}
	return time.Now().Add(time.Duration(c.today.Load()) * clustertest.WholeDay)
}

func (c *agingCluster) day() int { return int(c.today.Load()) }

// skip advances the wall clocks by the given number of days, and lets housekeeping run at least every ten days.
func (c *agingCluster) skip(days int) {
	for ; days > 0; days -= 10 {
		c.today.Add(int64(min(days, 10)))
		time.Sleep(clustertest.HousekeepingPass)
	}
}

func (c *agingCluster) run(host int, requests ...string) {
	c.T.Helper()
	client := c.Client(host)
	defer client.Close()
	client.Run(requests...)
}

// lastHost returns the highest host number. In a new cluster of several hosts, that host is a replica.
func (c *agingCluster) lastHost() int { return slices.Max(slices.Collect(maps.Keys(c.Nodes))) }

// untilNoon returns a TTL in seconds that is half a day less than days, so that no daily check races with the
// expiry.
func untilNoon(days int) string { return fmt.Sprint(days*86400 - 43200) }

// writeLongLivedKeys writes keys of each type, some with TTLs of one or ten years, and records them in c.want. It
// must be called on day 0.
func (c *agingCluster) writeLongLivedKeys(host int) {
	year := untilNoon(365)
	c.run(host, "SET plain 1", "SET ex 1 EX "+year, "SETEX setex "+year+" 1", "SET expire 1", "EXPIRE expire "+year, "SET persisted 1 EX 60",
		"PERSIST persisted", "SET decade 1 EX "+untilNoon(3650), "HSET hash a 1 b 2", "HSET field a 1", "HEXPIRE field "+year+" FIELDS 1 a",
		"SADD set a b", "ZADD zset 1 a", "RPUSH list a b", "XADD stream 1-1 f v", "SET session 1", "SET lease 1 EX "+untilNoon(3650))
	c.want = map[string]wantedKey{"plain": {"1", 0}, "ex": {"1", 365}, "setex": {"1", 365}, "expire": {"1", 365}, "persisted": {"1", 0},
		"decade": {"1", 0}, "hash": {"1 2 a b", 0}, "field": {"1 a", 365}, "set": {"a b", 0}, "zset": {"[a 1]", 0}, "list": {"[a b]", 0},
		"stream": {"[[1-1 [f v]]]", 0}, "session": {"1", 0}, "lease": {"1", 0}}
	time.Sleep(3 * time.Second)
}

// removeSome removes some of the keys and members that writeLongLivedKeys wrote, and adds the key "later".
func (c *agingCluster) removeSome(host int) {
	c.run(host, "DEL session lease zset", "HDEL hash a", "SREM set a", "LPOP list", "SET later 1")
	for _, key := range []string{"session", "lease", "zset"} {
		delete(c.want, key)
	}
	maps.Copy(c.want, map[string]wantedKey{"hash": {"2 b", 0}, "set": {"b", 0}, "list": {"[b]", 0}, "later": {"1", 0}})
}

// overflowLog overflows a host's replication log, so that a disconnected peer cannot catch up from that log.
func (c *agingCluster) overflowLog(host int) {
	for range 40 {
		c.run(host, "SET ballast "+strings.Repeat("x", 60<<10))
	}
	c.run(host, "DEL ballast")
}

// check compares the keys of the given hosts with c.want. Without arguments, it checks all hosts.
func (c *agingCluster) check(hosts ...int) {
	c.T.Helper()
	var lines []string
	for _, key := range slices.Sorted(maps.Keys(c.want)) {
		if k := c.want[key]; k.ends == 0 || c.day() < k.ends {
			lines = append(lines, key+"="+k.value)
		}
	}
	if len(hosts) == 0 {
		hosts = slices.Sorted(maps.Keys(c.Nodes))
	}
	for _, host := range hosts {
		client := c.Client(host)
		if got, want := clustertest.ContentsOf(client), strings.Join(lines, "; "); got != want {
			c.T.Fatalf("on day %d h%d has\n%s\nand should have\n%s", c.day(), host, got, want)
		}
		client.Close()
	}
}

// lose partitions a host and then kills it, so that its peers see no closed connection. It waits for the
// failover, or takes over by hand if a single host remains.
func (c *agingCluster) lose(host int) {
	for other := 1; other <= 5; other++ {
		if other != host {
			c.Partition(host, other)
		}
	}
	c.Kill(host)
	time.Sleep(35 * time.Second)
	if survivor := c.Running()[0]; len(c.Running()) == 1 {
		if o := c.Nodes[survivor].Status().Order; o != nil && o.Obstacle != "" {
			clustertest.TakeOver(c.Cluster, survivor)
		}
	}
}

func (c *agingCluster) restartInTurn() {
	for _, host := range slices.Sorted(maps.Keys(c.Nodes)) {
		c.Stop(host)
		c.Boot(host)
	}
}

// expectAside checks that exactly the given hosts have moved their files to an outdated-* directory and report it.
func (c *agingCluster) expectAside(hosts ...int) {
	c.T.Helper()
	time.Sleep(time.Second)
	for host, h := range c.Nodes {
		kept := strings.Contains(fmt.Sprint(c.Disks[host].Files()), "/outdated-")
		said := strings.Contains(fmt.Sprint(h.Mesh()), "/outdated-")
		if want := slices.Contains(hosts, host); kept != want || said != want {
			c.T.Errorf("h%d: outdated files moved = %v, reported = %v; want %v for both", host, kept, said, want)
		}
	}
}
