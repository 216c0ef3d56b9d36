// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"errors"
	"flag"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// defaultTierMemory, in MiB, is large enough for the program's own overhead, so that peak memory can
// be checked against it.
const defaultTierMemory = 128

var tierMemory = flag.Int("tier-memory", defaultTierMemory, "MiB of each host in TestBeyondMemory; less makes it shorter")

const tierValue = 64<<10 - 256

func tierKeys() int { return 10 * *tierMemory << 20 / tierValue }

// A tierType holds command templates that add to and read one Redis data type. K stands for the key, V for
// the added value, and N for that value's sequence number.
type tierType struct{ add, read string }

var tierTypes = []tierType{
	{"APPEND K V", "GET K"},
	{"HSET K N V", "HMGET K 1 2 3 4 5 6 7 8 9"},
	{"RPUSH K V", "LRANGE K 0 -1"},
	{"SADD K V", "SORT_RO K ALPHA"},
	{"ZADD K N V", "ZRANGE K 0 -1"},
	{"XADD K N-0 f V", "XRANGE K - +"},
}

// tierData holds, by key number, how many values the test has added to each key.
type tierData []int

func tierText(key, n int) string {
	padding := ""
	if n == 1 {
		padding = strings.Repeat("x", tierValue)
	}
	return fmt.Sprintf("<%d.%d%s>", n, key, padding)
}

func (d tierData) request(template string, key int) []string {
	words := strings.Fields(template)
	fill := strings.NewReplacer("K", fmt.Sprint("k", key), "N", fmt.Sprint(d[key]), "V", tierText(key, d[key]))
	for i, word := range words[1:] {
		words[i+1] = fill.Replace(word)
	}
	return words
}

func (d tierData) add(conn *respconn.Conn, key int) {
	d[key]++
	if reply := conn.Do(d.request(tierTypes[key%len(tierTypes)].add, key)...); strings.HasPrefix(reply, "-") {
		conn.T.Errorf("write to k%d failed: %s", key, reply)
	}
}

func (d tierData) check(conn *respconn.Conn, key int) {
	reply := conn.Do(d.request(tierTypes[key%len(tierTypes)].read, key)...)
	rest, right := reply, strings.Count(reply, "<") == d[key] && !strings.HasPrefix(reply, "-")
	for n := 1; n <= d[key] && right; n++ {
		_, rest, right = strings.Cut(rest, tierText(key, n))
	}
	if !right {
		conn.T.Errorf("k%d should have %d texts: %.200s", key, d[key], strings.ReplaceAll(reply, "xx", ""))
	}
}

// eachKey calls visit for every step-th key, from several goroutines. Each goroutine has a connection to a
// and one to b, and they alternate in which is passed first.
func eachKey(a, b *process.Host, step int, visit func(one, other *respconn.Conn, key int)) {
	const clients = 5
	var all sync.WaitGroup
	for i := range clients {
		one, other := a.Client(), b.Client()
		a, b = b, a
		all.Go(func() {
			for key := i * step; key < tierKeys() && !one.T.Failed(); key += clients * step {
				visit(one, other, key)
			}
		})
	}
	all.Wait()
	if a.T.Failed() {
		a.T.FailNow()
	}
}

func (d tierData) change(one, other *respconn.Conn, key int) {
	d.add(one, key)
	d.check(other, key)
}

func (d tierData) checkScan(conns ...*respconn.Conn) {
	listed := map[string]bool{}
	for i, cursor := 0, "0"; i == 0 || cursor != "0"; i++ {
		reply := conns[i%len(conns)].Do("SCAN", cursor, "COUNT", "500")
		if strings.HasPrefix(reply, "-") {
			conns[0].T.Fatalf("SCAN failed: %s", reply)
		}
		words := strings.FieldsFunc(reply, func(r rune) bool { return strings.ContainsRune("[] ", r) })
		cursor = words[0]
		for _, key := range words[1:] {
			listed[key] = true
		}
	}
	for key, texts := range d {
		if listed[fmt.Sprint("k", key)] != (texts > 0) {
			conns[0].T.Fatalf("SCAN is wrong about k%d, which has %d texts", key, texts)
		}
	}
}

// checkCount waits until DBSIZE on each host returns the expected number of keys. It retries because DBSIZE
// fails while a host connects to a new Valkey master.
func (d tierData) checkCount(hosts ...*process.Host) {
	keys := 0
	for _, texts := range d {
		keys += min(texts, 1)
	}
	for _, h := range hosts {
		h.Client().Until(fmt.Sprint("#", keys), "DBSIZE")
	}
}

// A cluster backed by a Valkey Cluster stores ten times its memory limit. It loses no key during failovers,
// restarts and maintenance.
func TestBeyondMemory(t *testing.T) {
	lab.SkipUnderRace(t)
	redistest.Valkey9.Program(t)
	c := process.Start(t, process.Options{})
	a, b, machine := c.Hosts[0], c.Hosts[1], c.Lab.AddHost()
	var servers []*redistest.Server
	machine.Do(func() {
		servers = redistest.Valkey9.Cluster(t, 3, true, "--bind", "127.0.0.1", machine.Addr.String(), "--protected-mode", "no",
			"--cluster-announce-ip", machine.Addr.String(), "--cluster-node-timeout", "8000")
	})
	d := make(tierData, tierKeys())
	eachKey(a, b, 499, d.change) // write some keys before Valkey is configured as the backing tier
	for _, h := range c.Hosts {
		h.Stop()
		h.Flags = []string{"--maxmemory", fmt.Sprint(*tierMemory << 20)}
		h.Write(".config/lateral/tier.ccf", fmt.Sprintf("jcs.auxiliary.VC.attributes.FailoverServers=%s:%d\n", machine.Addr, servers[0].Port))
	}
	launchAll(c)
	a.Client().Run("CONFIG SET maxmemory-policy noeviction") // moving a key to the tier must not count as an eviction
	eachKey(a, b, 1, func(one, _ *respconn.Conn, key int) { d.add(one, key) })
	eachKey(a, b, 7, d.change)
	eachKey(a, b, 31, func(one, other *respconn.Conn, key int) {
		one.Expect("#1", "DEL", fmt.Sprint("k", key))
		d[key] = 0
		d.check(other, key)
	})
	d.checkScan(a.Client(), b.Client())
	d.checkCount(a, b)

	c.CheckPeaks(t, max(*tierMemory, defaultTierMemory))
	t.Log("the primary fails")
	primary := c.AwaitPrimary()
	primary.Kill()
	survivor := c.AwaitPrimaryOf(c.After(primary))
	eachKey(survivor, survivor, 11, d.change)
	primary.Boot()

	t.Log("a master of the tier changes")
	machine.Do(func() {
		servers[3].CLI("CLUSTER", "FAILOVER")
		servers[3].Until("it is a master", func() bool { return strings.HasPrefix(servers[3].CLI("ROLE"), "master") })
	})
	eachKey(a, b, 13, d.change)

	t.Log("a master of the tier fails")
	machine.Do(func() {
		servers[1].Until("its replica has all", func() bool { return isReplicated(servers[1]) })
		servers[1].Kill()
	})
	lab.Eventually(t, 2*time.Minute, func() error { return tierWorks(a, b) })
	eachKey(a, b, 17, d.change)

	a, b = d.followGuide(c, a, b)
	c.CheckPeaks(t, max(*tierMemory, defaultTierMemory))
	t.Log("both hosts restart")
	a.Kill()
	b.Kill()
	launchAll(c)
	eachKey(a, b, 1, func(one, _ *respconn.Conn, key int) { d.check(one, key) })
	d.checkScan(a.Client(), b.Client())

	machine.Do(func() { // a key in a database that no host has used
		servers[2].CLI("-c", "HSET", "lateral:RespDB5:k", cache.StampAt(1, 1).String(), "v")
	})
	defer c.CheckPeaks(t, max(*tierMemory, defaultTierMemory))
	c.After(c.AwaitPrimary()).Client().Run("FLUSHALL")
	clear(d)
	a.Client().Expect("#0", "EVAL", "redis.call('select', 5) return redis.call('exists', 'k')", "0")
	eachKey(a, b, 97, d.change)
	d.checkScan(a.Client(), b.Client())
}

// isReplicated reports whether the replica of a master has acknowledged all its writes.
func isReplicated(master *redistest.Server) bool {
	info := master.CLI("INFO", "replication")
	offset := regexp.MustCompile(`master_repl_offset:(\d+)`).FindStringSubmatch(info)
	return offset != nil && strings.Contains(info, "state=online,offset="+offset[1]+",")
}

// tierWorks returns an error if DBSIZE, which needs every Valkey master, fails on any of the hosts.
func tierWorks(hosts ...*process.Host) error {
	for _, h := range hosts {
		conn := h.Client()
		reply := conn.Do("DBSIZE")
		conn.Close()
		if strings.HasPrefix(reply, "-") {
			return errors.New(reply)
		}
	}
	return nil
}

// followGuide adds, restarts, replaces and removes hosts, rotates the secret and restores a backup. It
// checks the data after each task, and returns the two remaining hosts.
func (d tierData) followGuide(c *process.Cluster, a, b *process.Host) (third, fourth *process.Host) {
	verify := func(task string, one, other *process.Host) {
		c.T.Log(task)
		c.AwaitPrimary()
		d.checkCount(one)
		eachKey(one, other, 53, d.change)
	}
	add := func() *process.Host {
		h := c.AddHost()
		h.Flags = a.Flags
		h.Boot()
		return h
	}
	third = add()
	verify("a host is added", third, a)
	a.Restart()
	verify("a host has restarted", a, third)
	b.Kill()
	c.Hosts = c.Others(b)
	c.AwaitPrimaryOf(c.Hosts...)
	third.Lateral("remove", b.Name)
	c.RenewInvitation(third)
	fourth = add()
	verify("a host is replaced", fourth, third)
	a.Lateral("leave")
	a.AwaitExit()
	c.Hosts = c.Others(a)
	verify("a host has left", third, fourth)
	third.Lateral("rotate")
	verify("the secret is rotated", fourth, third)

	third.Lateral("backup", third.Path("dump.rdb"))
	fourth.Client().Run("FLUSHALL")
	if output, status := third.Try("restore", "flush"); status == 0 {
		c.T.Errorf("a flush was undone from files that lack most keys: %s", output)
	}
	third.Lateral("restore", third.Path("dump.rdb"))
	verify("a backup has undone a flush", third, fourth)
	return third, fourth
}

func launchAll(c *process.Cluster) {
	for _, h := range c.Hosts {
		h.Launch()
		h.AwaitStarted()
	}
	c.AwaitPrimary()
}
