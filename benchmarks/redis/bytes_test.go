// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// sizes are the two key sizes to measure, in members. A string gets 40 bytes per member.
var sizes = [2]int{200, 10_000}

type cost struct{ link, disk int }

// A trial measures one write case, either by itself or inside MULTI.
type trial struct {
	writeCase
	multi           bool
	longReply       bool
	lateral, valkey [len(sizes)]cost
}

// send prepares the requests of a trial, and returns the function that runs them.
func (x *trial) send(c *respconn.Conn, size int) func() {
	x.prepare(c, size)
	var dump string
	if strings.Contains(x.text, "{dump}") {
		dump = c.Do("DUMP", "k")
	}
	requests := x.requests(size, dump)
	if x.multi {
		requests = slices.Concat([][]string{{"MULTI"}}, requests, [][]string{{"EXEC"}})
	}
	return func() {
		for _, request := range requests {
			reply := must(c, request...)
			x.longReply = x.longReply || len(reply) > 1000
		}
	}
}

func measureValkey(t *testing.T, trials []*trial) {
	primary := redistest.Valkey9.Start(t, "--appendonly", "yes", "--auto-aof-rewrite-percentage", "0", "--rdbcompression", "no",
		"--repl-diskless-sync-delay", "0", "--repl-ping-replica-period", "3600", "--appendfsync", "no")
	redistest.Valkey9.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(primary.Port), "--repl-timeout", "3600")
	c := respconn.Dial(t, primary.Addr())
	c.SetDeadline(time.Now().Add(10 * time.Minute))
	c.Until("#1", "WAIT", "1", "1000")
	read := func(name string) (n int) {
		_, rest, _ := strings.Cut(c.Do("INFO"), "\n"+name+":")
		fmt.Sscan(rest, &n)
		return n
	}
	for _, x := range trials {
		for i := 0; i < len(sizes) && !x.alone; i++ {
			run := x.send(c, sizes[i])
			c.Run("SET selected 1") // keeps a SELECT out of the measured part of the replication stream
			link, disk := read("master_repl_offset"), read("aof_current_size")
			run()
			x.valkey[i] = cost{read("master_repl_offset") - link, read("aof_current_size") - disk}
			if x.valkey[i].link == 0 {
				t.Errorf("%s writes nothing", x.text)
			}
		}
	}
}

func traffic(c *cluster.Cluster) int {
	return int(c.Net.Traffic(cluster.Addr(1), cluster.Addr(2)).Bytes + c.Net.Traffic(cluster.Addr(2), cluster.Addr(1)).Bytes)
}

// syncedLog waits for pending log writes, and returns the path and size of the host's newest log file.
func syncedLog(c *cluster.Cluster, host int) (name string, size int) {
	time.Sleep(637 * time.Millisecond) // long enough to flush the log, and out of step with heartbeats
	for path, bytes := range c.Disks[host].Files() {
		kept := strings.Contains(path, "/flushed/") // an old log, kept so that a FLUSHDB can be undone
		if strings.HasSuffix(path, ".log") && !kept && path > name {
			name, size = path, int(bytes)
		}
	}
	return name, size
}

// measureLateral returns the lowest cost of four runs, because a heartbeat or a snapshot can inflate a
// single run.
func (x *trial) measureLateral(c *cluster.Cluster, conn *respconn.Conn, primary, size int) cost {
	least := cost{math.MaxInt32, math.MaxInt32}
	for range 4 {
		run := x.send(conn, size)
		log, disk := syncedLog(c, primary)
		link := traffic(c)
		run()
		least.link = min(least.link, traffic(c)-link)
		if same, grown := syncedLog(c, primary); same == log {
			least.disk = min(least.disk, grown-disk)
		}
	}
	return least
}

// outgrows reports whether own is clearly larger than other. The margin allows for longer numbers and
// for differences in encoding.
func outgrows(own, other int) bool { return own > 4*other+128 }

// TestBytesOfWrites counts the network and disk bytes of each write command, at two key sizes, by
// itself and in a transaction. It fails if a cost grows faster than in Valkey 9 with a replica and
// appendonly, unless the command computes a new large value.
//
// Lateral runs as the default two-host cluster of package cluster, whose simulated network and disks
// count bytes exactly. Its network cost includes both directions and encryption, and its client uses
// the replica unless the reply is long. Valkey's network cost includes only the replication stream.
func TestBytesOfWrites(t *testing.T) {
	lab.Long(t)
	var trials []*trial
	for _, c := range writeCases() {
		trials = append(trials, &trial{writeCase: c}, &trial{writeCase: c, multi: true})
	}
	measureValkey(t, trials)
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, replica := c.AwaitPrimary(), c.Replicas()[0]
		c.Client(primary).Run("CONFIG SET appendfsync everysec") // Valkey does not sync each write either
		for _, x := range trials {
			host := replica
			if x.longReply {
				host = primary
			}
			conn := c.Client(host)
			for i, size := range sizes {
				x.lateral[i] = x.measureLateral(c, conn, primary, size)
			}
			conn.Close()
		}
	})
	harness.PrintHead(fmt.Sprintf("bytes with %d, %d members", sizes[0], sizes[1]), "link", "disk", "Valkey's link", "Valkey's disk")
	for _, x := range trials {
		x.report(t)
	}
}

func (x *trial) report(t *testing.T) {
	name, l, v := x.data+": "+x.text, x.lateral, x.valkey
	if x.multi {
		name += ", in MULTI"
	}
	both := func(small, large int) string { return fmt.Sprint(small, ", ", large) }
	row := []string{name, both(l[0].link, l[1].link), both(l[0].disk, l[1].disk), both(v[0].link, v[1].link), both(v[0].disk, v[1].disk)}
	harness.PrintRow(row...)
	grows := outgrows(l[1].link-l[0].link, v[1].link-v[0].link) || outgrows(l[1].disk-l[0].disk, v[1].disk-v[0].disk)
	if grows && !x.computes {
		t.Errorf("grows faster than in Valkey: %q", row)
	}
	growsAtAll := outgrows(l[1].link-l[0].link, 0) || outgrows(l[1].disk-l[0].disk, 0)
	if x.computes && !growsAtAll {
		t.Errorf("does not grow, but bytes.txt excuses it: %q", row)
	}
}

// A replica that missed one command catches up without a full sync: its traffic from startup until it
// is in sync does not grow with the dataset.
func TestBytesOfAReturn(t *testing.T) {
	lab.Long(t)
	for _, both := range []bool{false, true} {
		var bytes [2]int
		for i, size := range []int{10_000, 10_000_000} {
			cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) { bytes[i] = bytesOfReturn(c, size, both) })
		}
		fmt.Printf("a return beside 10 kB and 10 MB (the primary has restarted: %v): %d and %d bytes\n", both, bytes[0], bytes[1])
		if bytes[1] > 2*bytes[0] {
			t.Errorf("catching up took %d bytes with 10 MB of data, want at most twice the %d bytes with 10 kB", bytes[1], bytes[0])
		}
	}
}

func bytesOfReturn(c *cluster.Cluster, size int, both bool) int {
	primary, replica := c.AwaitPrimary(), c.Replicas()[0]
	must(c.Client(primary), "SET", "k", strings.Repeat("v", size))
	c.Stop(replica)
	must(c.Client(primary), "APPEND", "k", "!")
	if both {
		c.Restart(primary)
	}
	before := traffic(c)
	c.Boot(replica)
	c.AwaitPrimary()
	c.Stop(primary)
	c.Client(replica).Expect("!", "GETRANGE", "k", "-1", "-1")
	return traffic(c) - before
}
