// SPDX-License-Identifier: Apache-2.0

// Package valkeytest stands in for Valkey on a network in memory. It has the commands of a backing tier, one server with a
// Sentinel or a Cluster, and the faults of either: commands that arrive late or twice, a full memory, resharding, replicas
// that lag, failovers and losses.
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
	"lateral/internal/db/backing/masters"
)

// A Valkey is all servers of a tier. Its methods may be called concurrently.
type Valkey struct {
	host         netip.Addr
	isCluster    bool
	sentinelPort int // 0 in a Cluster
	tasks        sync.WaitGroup
	life         context.Context
	end          context.CancelFunc

	mu          sync.Mutex // guards what follows, and the shards
	shards      []*shard
	owners      []*shard      // by block
	moving      map[int]*move // by block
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
	unaware *shard // its master was promoted before it had learned of the move, and does not list it; or nil
}

// A shard is a master with its replica.
type shard struct {
	ports [2]int // the master's first
	*dataset
	replica   replica
	deposed   *dataset // that of the old master while it still accepts writes, or nil; see Promote
	announced bool     // the other servers know of that failover
	promotion promotion
	conns     map[net.Conn]bool
	run       int // counts its processes
	evicted   int
	down      bool
}

// The Sentinel of a plain server listens so far above the first port, and knows the server by this name.
const (
	SentinelOffset = 2
	MasterName     = "tier"
)

// Start listens from a port on, with two ports for each master. One master is a plain server, which also has a Sentinel.
func Start(host netip.Addr, port, shards int, listen func(port int) (net.Listener, error)) (*Valkey, error) {
	v := &Valkey{host: host, isCluster: shards > 1, moving: map[int]*move{}, policy: "noeviction"}
	v.life, v.end = context.WithCancel(context.Background())
	for i := range shards {
		v.shards = append(v.shards, &shard{ports: [2]int{port + 2*i, port + 2*i + 1}, dataset: newDataset(), replica: replica{syncs: 1}, conns: map[net.Conn]bool{}})
	}
	const blocks = masters.Slots / blockSlots
	for block := range blocks {
		v.owners = append(v.owners, v.shards[block*shards/blocks])
	}
	ports := 2 * shards
	if !v.isCluster {
		v.sentinelPort, ports = port+SentinelOffset, ports+1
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

// Close ends all servers.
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
			s.conns[conn] = true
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
		replies := v.answer(c, pipeline)
		if replies == "" {
			return
		}
		io.WriteString(conn, replies) // the next read fails too
	}
}

// readPipeline reads the commands that have arrived, and one at least.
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

// answer returns "" if the connection is to end.
func (v *Valkey) answer(c *client, pipeline [][]string) string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if c.port != v.sentinelPort && (c.shard.down || c.run != c.shard.run) {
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

// runLater drops the commands if the process that they were sent to has ended by then.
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
