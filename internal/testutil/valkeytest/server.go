// SPDX-License-Identifier: Apache-2.0

// Package valkeytest is a fake Valkey for tests on an in-memory network. It implements the commands
// that a backing tier uses, either as a standalone server with three Sentinels or as a Cluster.
//
// Tests can inject faults: commands that run late or twice, full memory, resharding, lagging
// replicas, failovers, old masters that return, Sentinels that disagree, and data loss.
package valkeytest

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/masters"
)

// A Valkey simulates all servers of a tier. Its methods may be called concurrently.
type Valkey struct {
	host         netip.Addr
	isCluster    bool
	sentinelPort int // the port of the first Sentinel; 0 in a Cluster
	tasks        sync.WaitGroup
	life         context.Context
	end          context.CancelFunc

	mu          sync.Mutex // guards what follows, and the shards
	shards      []*shard
	owners      []*shard      // owner of each block of slots
	moving      map[int]*move // migrations in progress, by block of slots
	epoch       int           // the highest configuration epoch
	sentinels   [Sentinels]SentinelState
	denied      []string
	keyError    string // see RefuseKeys
	policy      string
	full        bool
	maxMemory   int // 0: no limit
	lastID      int
	late, twice time.Duration // see Delay and Repeat
}

// Slots move in blocks of this size.
const blockSlots = 2048

// A move is the migration of a block to another master.
type move struct {
	target  *shard
	began   time.Time
	unaware *shard // a shard whose promoted replica never learned of the move; or nil
}

// A shard is a master with its replica.
type shard struct {
	ports [2]int // the master's port, then the replica's
	*dataset
	replica replica
	// deposed holds the old master's data while it still accepts writes, or nil; see Promote.
	deposed   *dataset
	announced bool // the other servers know of the failover in progress
	promotion promotion
	isolation isolation
	epoch     int // the configuration epoch of the master
	run       int // number of restarts
	evicted   int
	down      bool
	// conns holds the connections accepted since the last restart, oldest first. A map would close
	// them in an order that depends on their addresses, and a seeded simulation would not repeat.
	conns []net.Conn
}

// The Sentinels of a standalone server listen on consecutive ports from the first port plus
// SentinelOffset, and know the server as MasterName.
const (
	Sentinels      = 3
	SentinelOffset = 2
	MasterName     = "tier"
)

// Start starts the given number of shards, on consecutive ports from port, with two ports per
// shard. A single shard is a standalone server with Sentinels, and several shards form a Cluster.
func Start(host netip.Addr, port, shards int, listen func(port int) (net.Listener, error)) (*Valkey, error) {
	v := &Valkey{host: host, isCluster: shards > 1, moving: map[int]*move{}, policy: "noeviction"}
	v.life, v.end = context.WithCancel(context.Background())
	for i := range shards {
		v.shards = append(v.shards, &shard{ports: [2]int{port + 2*i, port + 2*i + 1}, dataset: newDataset(), replica: replica{syncs: 1}})
	}
	const blocks = masters.Slots / blockSlots
	for block := range blocks {
		v.owners = append(v.owners, v.shards[block*shards/blocks])
	}
	ports := 2 * shards
	if !v.isCluster {
		v.sentinelPort, ports = port+SentinelOffset, ports+Sentinels
	}
	for i := range ports {
		listener, err := listen(port + i)
		if err != nil {
			v.Close()
			return nil, err
		}
		context.AfterFunc(v.life, func() { listener.Close() })
		v.tasks.Go(func() { v.accept(listener, v.shard(i/2), port+i) })
	}
	return v, nil
}

// Close stops all servers, and waits for their goroutines.
func (v *Valkey) Close() {
	v.end()
	v.tasks.Wait()
}

func (v *Valkey) locked(f func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	f()
}

// A client is the state of one connection.
type client struct {
	shard         *shard
	port, id, run int
	asking        bool
}

func (v *Valkey) accept(listener net.Listener, s *shard, port int) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		v.locked(func() {
			v.lastID++
			s.conns = append(s.conns, conn)
			c := &client{shard: s, port: port, id: v.lastID, run: s.run}
			v.tasks.Go(func() { v.serve(conn, c) })
		})
	}
}

func (v *Valkey) serve(conn net.Conn, c *client) {
	defer conn.Close()
	defer context.AfterFunc(v.life, func() { conn.Close() })()
	in := bufio.NewReaderSize(conn, 16<<10)
	for {
		pipeline, err := readPipeline(in)
		if err != nil {
			return
		}
		for v.isFrozen(c) && v.life.Err() == nil {
			sleep.For(v.life, 100*time.Millisecond)
		}
		replies := v.answer(c, pipeline)
		if replies == "" {
			return
		}
		io.WriteString(conn, replies) // if this fails, the next read fails too
	}
}

// readPipeline waits for one command, and also reads all further commands that are already
// buffered.
func readPipeline(in *bufio.Reader) (pipeline [][]string, err error) {
	length := func() int {
		line, failure := in.ReadString('\n')
		err = cmp.Or(err, failure)
		n, _ := strconv.Atoi(strings.Trim(line, "*$\r\n"))
		return n
	}
	for err == nil && (len(pipeline) == 0 || in.Buffered() > 0) {
		command := make([]string, max(length(), 1))
		for i := range command {
			text := make([]byte, length()+2)
			_, failure := io.ReadFull(in, text)
			command[i], err = string(text[:len(text)-2]), cmp.Or(err, failure)
		}
		command[0] = strings.ToLower(command[0])
		pipeline = append(pipeline, command)
	}
	return pipeline, err
}

func isWrite(command []string) bool {
	return command[0] == "hset" || command[0] == "hdel" || isReplacement(command)
}

// isFrozen reports whether the server or Sentinel of a connection hangs.
func (v *Valkey) isFrozen(c *client) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.isSentinel(c.port) {
		return v.sentinels[c.port-v.sentinelPort] == SentinelFrozen
	}
	return c.shard.isolation.hangs && c.port == c.shard.ports[1]
}

// isDown reports whether the server or Sentinel of a connection has stopped.
func (v *Valkey) isDown(c *client) bool {
	s := c.shard
	if v.isSentinel(c.port) {
		return v.sentinels[c.port-v.sentinelPort] == SentinelDown || (s.isolation.off && c.port == s.isolation.sentinelPort)
	}
	return s.down || c.run != s.run || (s.isolation.off && c.port == s.ports[1])
}

// answer runs a pipeline and returns its replies, or "" if the connection must be closed.
func (v *Valkey) answer(c *client, pipeline [][]string) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.isDown(c) {
		return ""
	}
	writes := slices.ContainsFunc(pipeline, func(command []string) bool { return isWrite(command) })
	if writes && v.late+v.twice > 0 {
		v.runLater(*c, pipeline, max(v.late, v.twice))
	}
	if writes && v.late > 0 {
		return ""
	}
	var replies strings.Builder
	for _, command := range pipeline {
		replies.WriteString(v.run(c, command))
	}
	return replies.String()
}

// runLater runs a pipeline after a delay, unless the server has restarted by then.
func (v *Valkey) runLater(c client, pipeline [][]string, delay time.Duration) {
	v.tasks.Go(func() {
		sleep.For(v.life, delay)
		v.locked(func() {
			for i := 0; i < len(pipeline) && c.run == c.shard.run; i++ {
				v.run(&c, pipeline[i])
			}
		})
	})
}
