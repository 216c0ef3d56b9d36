// SPDX-License-Identifier: Apache-2.0

//go:build linux

package acceptance

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"lateral/cache"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

const (
	tierMemory = 128 << 20
	tierValue  = 64<<10 - 256
	tierKeys   = 10 * tierMemory / tierValue
)

// A tierType has the requests for one type. K stands for the key, V for a text, and N for its number.
type tierType struct{ add, read string }

var tierTypes = []tierType{
	{"APPEND K V", "GET K"},
	{"HSET K N V", "HMGET K 1 2 3 4 5"},
	{"RPUSH K V", "LRANGE K 0 -1"},
	{"SADD K V", "SORT_RO K ALPHA"},
	{"ZADD K N V", "ZRANGE K 0 -1"},
	{"XADD K N-0 f V", "XRANGE K - +"},
}

// tierData has how many texts were added to each key.
type tierData [tierKeys]int

func tierText(key, n int) string {
	padding := ""
	if n == 1 {
		padding = strings.Repeat("x", tierValue)
	}
	return fmt.Sprintf("<%d.%d%s>", n, key, padding)
}

func (d *tierData) request(template string, key int) []string {
	words := strings.Fields(template)
	fill := strings.NewReplacer("K", fmt.Sprint("k", key), "N", fmt.Sprint(d[key]), "V", tierText(key, d[key]))
	for i, word := range words[1:] {
		words[i+1] = fill.Replace(word)
	}
	return words
}

func (d *tierData) add(conn *respconn.Conn, key int) {
	d[key]++
	if reply := conn.Do(d.request(tierTypes[key%len(tierTypes)].add, key)...); strings.HasPrefix(reply, "-") {
		conn.T.Errorf("k%d: %s", key, reply)
	}
}

func (d *tierData) check(conn *respconn.Conn, key int) {
	reply := conn.Do(d.request(tierTypes[key%len(tierTypes)].read, key)...)
	rest, right := reply, strings.Count(reply, "<") == d[key] && !strings.HasPrefix(reply, "-")
	for n := 1; n <= d[key] && right; n++ {
		_, rest, right = strings.Cut(rest, tierText(key, n))
	}
	if !right {
		conn.T.Errorf("k%d should have %d texts: %.200s", key, d[key], strings.ReplaceAll(reply, "xx", ""))
	}
}

// eachKey visits every step-th key, with clients of two hosts in either order.
func eachKey(a, b *process.Host, step int, visit func(one, other *respconn.Conn, key int)) {
	const clients = 5
	var all sync.WaitGroup
	for i := range clients {
		one, other := a.Client(), b.Client()
		a, b = b, a
		all.Go(func() {
			for key := i * step; key < tierKeys && !one.T.Failed(); key += clients * step {
				visit(one, other, key)
			}
		})
	}
	all.Wait()
	if a.T.Failed() {
		a.T.FailNow()
	}
}

func (d *tierData) change(one, other *respconn.Conn, key int) {
	d.add(one, key)
	d.check(other, key)
}

func (d *tierData) checkScan(conns ...*respconn.Conn) {
	listed := map[string]bool{}
	for i, cursor := 0, "0"; i == 0 || cursor != "0"; i++ {
		reply := conns[i%len(conns)].Do("SCAN", cursor, "COUNT", "500")
		if strings.HasPrefix(reply, "-") {
			conns[0].T.Fatal(reply)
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

func expectTierRefusal(t *testing.T, what, reply string) {
	t.Helper()
	if !strings.Contains(reply, "remote tier") {
		t.Errorf("%s: %.200s, want a refusal that names the remote tier", what, reply)
	}
}

// TestBeyondMemory gives a default cluster the line of the manual, and then ten times its memory.
func TestBeyondMemory(t *testing.T) {
	redistest.Valkey9.Program(t)
	c := process.Start(t, process.Options{})
	a, b, machine := c.Hosts[0], c.Hosts[1], c.Lab.AddHost()
	var servers []*redistest.Server
	machine.Do(func() {
		servers = redistest.Valkey9.Cluster(t, 3, true, "--bind", "127.0.0.1", machine.Addr.String(), "--protected-mode", "no",
			"--cluster-announce-ip", machine.Addr.String(), "--cluster-node-timeout", "15000")
	})
	var d tierData
	eachKey(a, b, 499, d.change) // from before the tier
	for _, h := range c.Hosts {
		h.Stop()
		h.Flags = []string{"--maxmemory", fmt.Sprint(tierMemory)}
		h.Write(".config/lateral/tier.ccf", fmt.Sprintf("jcs.auxiliary.VC.attributes.FailoverServers=%s:%d\n", machine.Addr, servers[0].Port))
	}
	launchAll(c)
	a.Client().Run("CONFIG SET maxmemory-policy noeviction") // leaving memory is no eviction here
	eachKey(a, b, 1, func(one, _ *respconn.Conn, key int) { d.add(one, key) })
	eachKey(a, b, 7, d.change)
	eachKey(a, b, 31, func(one, other *respconn.Conn, key int) {
		one.Expect("#1", "DEL", fmt.Sprint("k", key))
		d[key] = 0
		d.check(other, key)
	})
	d.checkScan(a.Client(), b.Client())
	checkTierLimits(t, c)

	checkPeaks(t, c, tierMemory>>20)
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

	checkPeaks(t, c, tierMemory>>20)
	t.Log("both hosts restart")
	a.Kill()
	b.Kill()
	launchAll(c)
	eachKey(a, b, 1, func(one, _ *respconn.Conn, key int) { d.check(one, key) })
	d.checkScan(a.Client(), b.Client())

	machine.Do(func() { // of a database that no host has used
		servers[1].CLI("-c", "HSET", "lateral:RespDB5:k", cache.StampAt(1, 1).String(), "v")
	})
	defer checkPeaks(t, c, tierMemory>>20)
	c.After(c.AwaitPrimary()).Client().Run("FLUSHALL")
	d = tierData{}
	a.Client().Expect("#0", "EVAL", "redis.call('select', 5) return redis.call('exists', 'k')", "0")
	eachKey(a, b, 97, d.change)
	d.checkScan(a.Client(), b.Client())
}

func launchAll(c *process.Cluster) {
	for _, h := range c.Hosts {
		h.Launch()
		h.AwaitStarted()
	}
	c.AwaitPrimary()
}

func checkTierLimits(t *testing.T, c *process.Cluster) {
	for _, h := range c.Hosts {
		conn := h.Client()
		for _, request := range []string{"DBSIZE", "SAVE"} {
			expectTierRefusal(t, request, conn.Words(request))
		}
		output, _ := h.Try("backup", h.Path("dump.rdb"))
		expectTierRefusal(t, "backup", strings.Join(strings.Fields(output), " "))
	}
}

func checkPeaks(t *testing.T, c *process.Cluster, limitMiB int) {
	for _, h := range c.Hosts {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.Proc.PID))
		_, line, _ := strings.Cut(string(status), "VmHWM:")
		var peakKiB int
		fmt.Sscan(line, &peakKiB)
		t.Logf("%s has used %d MiB at most", h.Name, peakKiB>>10)
		if peakKiB == 0 || peakKiB>>10 > limitMiB {
			t.Errorf("%s has a limit of %d MiB", h.Name, limitMiB)
		}
	}
}
