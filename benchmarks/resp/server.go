// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/benchmarks/internal/meter"
	"lateral/benchmarks/internal/peer"
)

// A server is a running spec. Its first process gets the requests.
type server struct {
	spec
	dir       string
	processes []*peer.Process
	conns     []*redis.Client
	marks     int
}

// start returns when the server answers and replicates.
func start(ctx context.Context, parent string, sp spec) (_ *server, err error) {
	s := &server{spec: sp}
	defer func() {
		if err != nil {
			s.stop()
			err = fmt.Errorf("%s: %w\n%s", sp, err, peer.Tail(filepath.Join(s.dir, "log")))
		}
	}()
	if s.dir, err = os.MkdirTemp(parent, ""); err != nil {
		return nil, err
	}
	ports, err := peer.FreePorts(s.nodes())
	if err != nil {
		return nil, err
	}
	for i := range ports {
		cmd, err := s.command(i, ports)
		if err != nil {
			return nil, err
		}
		p, err := peer.Launch(s.product, cmd, filepath.Join(s.dir, "log"))
		if err != nil {
			return nil, err
		}
		s.processes = append(s.processes, p)
		s.conns = append(s.conns, redis.NewClient(&redis.Options{Network: "unix", Addr: s.socket(i), Protocol: 2, ReadTimeout: *timeout, MaxRetries: -1}))
		if err := await(ctx, "the socket", func() bool { _, err := os.Stat(s.socket(i)); return err == nil }); err != nil {
			return nil, err
		}
	}
	return s, s.settle(ctx)
}

func (s *server) stop() {
	for i, p := range s.processes {
		s.conns[i].Close()
		p.End()
	}
}

func (s *server) socket(i int) string { return filepath.Join(s.dir, strconv.Itoa(i)) }

func (s *server) command(i int, ports []int) (*exec.Cmd, error) {
	if s.role == rival {
		args := []string{"--bind", "127.0.0.1", "--port", strconv.Itoa(ports[i]), "--unixsocket", s.socket(i), "--dir", s.dir, "--logfile", "log",
			"--save", "", "--appendonly", "no", "--repl-diskless-sync-delay", "0"}
		if i > 0 {
			args = append(args, "--replicaof", "127.0.0.1", strconv.Itoa(ports[0]))
		}
		return exec.Command(s.binary, args...), nil
	}
	region := "Rep"
	if s.setup == local {
		region = "Loc"
	}
	text := fmt.Sprintf(nodeConfig, 3*max(1_000_000, *keys, *memory), ports[i])
	if s.setup == pair {
		text += fmt.Sprintf("jcs.auxiliary.LTCP.attributes.TcpServers=127.0.0.1:%d\n", ports[1-i])
	}
	if *ordered && s.setup != local {
		text += "jcs.region.Rep.cacheattributes.Mode=ordered\njcs.region.Rep1.cacheattributes.Mode=ordered\n"
	}
	file := s.socket(i) + ".ccf"
	cmd := exec.Command(s.binary, "run", "--service", fmt.Sprint("n", i), "--config", file, "--runtime-dir", filepath.Join(s.dir, "run"),
		"--resp", s.socket(i), "--resp-map", "0="+region+",1="+region+"1")
	if s.procs > 0 {
		cmd.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", s.procs))
	}
	return cmd, os.WriteFile(file, []byte(text), 0o600)
}

const nodeConfig = `jcs.default=LTCP
jcs.region.Loc=
jcs.region.Loc.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Loc.cacheattributes.MaxObjects=%[1]d
jcs.region.Loc.cacheattributes.MemoryCacheName=org.apache.jcs.engine.memory.lru.LRUMemoryCache
jcs.region.Rep=LTCP
jcs.region.Rep.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Rep.cacheattributes.MaxObjects=%[1]d
jcs.region.Loc1=
jcs.region.Rep1=LTCP
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerHost=127.0.0.1
jcs.auxiliary.LTCP.attributes.TcpListenerPort=%[2]d
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=false
jcs.auxiliary.LTCP.attributes.IssueRemoveOnPut=false
`

// settle waits until a marker has reached the replica and, for up to half a second,
// until the processes are idle. Deferred work, such as a garbage collection, then
// counts for this server and does not slow down the next.
func (s *server) settle(ctx context.Context) error {
	s.marks++
	mark := strconv.Itoa(s.marks)
	if err := s.conns[0].Set(ctx, "marker", mark, 0).Err(); err != nil {
		return err
	}
	if err := await(ctx, "replication", func() bool { return s.conns[s.nodes()-1].Get(ctx, "marker").Val() == mark }); err != nil {
		return err
	}
	for range 50 {
		before := s.cpu()
		time.Sleep(10 * time.Millisecond)
		if s.cpu()-before < time.Millisecond {
			break
		}
	}
	return nil
}

func (s *server) cpu() (used time.Duration) {
	for _, p := range s.processes {
		used += meter.CPU(p.Cmd.Process.Pid)
	}
	return used
}

func await(ctx context.Context, what string, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	for !done() {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("waiting for %s: %w", what, err)
		}
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}
