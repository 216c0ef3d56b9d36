// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/benchmarks/internal/meter"
	"lateral/benchmarks/internal/peer"
)

const clients = 50

// A kind is a product and what it keeps on disk.
type kind string

const (
	persistent kind = "Lateral with Persist"
	volatile   kind = "Lateral without Persist"
	redisAOF   kind = "redis-server with appendfsync everysec"
	redisRDB   kind = "redis-server with an RDB file"
)

// A server is the processes of one kind. The first gets the requests.
type server struct {
	kind      kind
	dir       string
	ports     []int
	processes []*peer.Process
	conns     []*redis.Client
}

// newServer returns one that answers and replicates. After an error it must be ended too.
func newServer(ctx context.Context, parent string, k kind, nodes int) (s *server, err error) {
	s = &server{kind: k}
	s.dir, err = os.MkdirTemp(parent, "")
	if err != nil {
		return s, err
	}
	s.ports, err = peer.FreePorts(nodes)
	if err != nil {
		return s, err
	}
	if err := s.start(ctx); err != nil {
		return s, err
	}
	return s, s.settle(ctx)
}

func (s *server) path(node int, name string) string {
	return filepath.Join(s.dir, strconv.Itoa(node), name)
}

// start returns when all sockets are open.
func (s *server) start(ctx context.Context) error {
	for i := range s.ports {
		socket := s.path(i, "resp")
		os.Remove(socket)
		cmd, err := s.command(i)
		if err != nil {
			return err
		}
		p, err := peer.Launch(string(s.kind), cmd, filepath.Join(s.dir, "log"))
		if err != nil {
			return err
		}
		s.processes = append(s.processes, p)
		s.conns = append(s.conns, redis.NewClient(&redis.Options{Network: "unix", Addr: socket, Protocol: 2, ReadTimeout: *timeout, MaxRetries: -1}))
		err = s.await(ctx, "the socket", func() bool {
			_, err := os.Stat(socket)
			return err == nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

const nodeConfig = `jcs.region.R.cacheattributes.Mode=%s
jcs.region.R.cacheattributes.MaxObjects=%d
jcs.region.R.cacheattributes.Persist=%t
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=false
jcs.auxiliary.LTCP.attributes.TcpListenerHost=127.0.0.1
jcs.auxiliary.LTCP.attributes.TcpListenerPort=%d
`

func (s *server) command(i int) (*exec.Cmd, error) {
	if err := os.MkdirAll(s.path(i, "data"), 0o700); err != nil {
		return nil, err
	}
	if s.kind == redisAOF || s.kind == redisRDB {
		args := []string{"--bind", "127.0.0.1", "--port", strconv.Itoa(s.ports[i]), "--unixsocket", s.path(i, "resp"),
			"--dir", s.path(i, "data"), "--logfile", filepath.Join(s.dir, "log"), "--save", "", "--repl-diskless-sync-delay", "0"}
		if s.kind == redisAOF {
			args = append(args, "--appendonly", "yes", "--appendfsync", "everysec")
		}
		if i > 0 {
			args = append(args, "--replicaof", "127.0.0.1", strconv.Itoa(s.ports[0]))
		}
		return exec.Command(*redisBin, args...), nil
	}
	text := fmt.Sprintf(nodeConfig, *mode, 2*max(*keys, *loadKeys), s.kind == persistent, s.ports[i])
	if i > 0 {
		text += fmt.Sprintf("jcs.auxiliary.LTCP.attributes.TcpServers=127.0.0.1:%d\n", s.ports[0])
	}
	cmd := exec.Command(*lateral, "run", "--service", fmt.Sprint("n", i), "--config", s.path(i, "cache.ccf"), "--runtime-dir", s.path(i, "run"),
		"--state-dir", s.path(i, "data"), "--resp", s.path(i, "resp"), "--resp-map", "0=R")
	return cmd, os.WriteFile(s.path(i, "cache.ccf"), []byte(text), 0o600)
}

// stop ends a single process cleanly, with all its data on disk.
func (s *server) stop(ctx context.Context) error {
	if s.kind == redisRDB {
		if err := s.conns[0].Save(ctx).Err(); err != nil {
			return err
		}
	}
	cmd := s.processes[0].Cmd
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	err := errors.Join(cmd.Wait(), s.conns[0].Close())
	s.processes, s.conns = nil, nil
	return err
}

// end kills the processes and removes their files.
func (s *server) end() {
	for i, p := range s.processes {
		s.conns[i].Close()
		p.End()
	}
	os.RemoveAll(s.dir)
}

// settle waits until a marker has reached the last node and, for up to five seconds, until the processes are idle,
// so that a snapshot or a garbage collection does not slow down the next server.
func (s *server) settle(ctx context.Context) error {
	mark := strconv.Itoa(rand.Int())
	err := s.await(ctx, "a write", func() bool { return s.conns[0].Set(ctx, "marker", mark, 0).Err() == nil })
	if err == nil {
		err = s.await(ctx, "replication", func() bool { return s.conns[len(s.conns)-1].Get(ctx, "marker").Val() == mark })
	}
	for range 20 {
		before := s.cpu()
		time.Sleep(250 * time.Millisecond) // longer than Lateral waits between two writes to its log
		if s.cpu()-before < 15*time.Millisecond && !s.isRewriting(ctx) {
			break
		}
	}
	return err
}

// isRewriting reports whether redis-server has a child process; cpu does not count the time of that.
func (s *server) isRewriting(ctx context.Context) bool {
	return s.kind == redisAOF && strings.Contains(s.conns[0].Info(ctx, "persistence").Val(), "aof_rewrite_in_progress:1")
}

func (s *server) cpu() (used time.Duration) {
	for _, p := range s.processes {
		used += meter.CPU(p.Cmd.Process.Pid)
	}
	return used
}

func (s *server) await(ctx context.Context, what string, done func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	for !done() {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%s: waiting for %s: %w\n%s", s.kind, what, err, peer.Tail(filepath.Join(s.dir, "log")))
		}
		time.Sleep(2 * time.Millisecond)
	}
	return nil
}

// keyFormat is that of redis-benchmark.
const keyFormat = "key:%012d"

// fill writes keys with random values, which RDB's compression does not shorten.
func (s *server) fill(ctx context.Context, count int) error {
	random, batch := rand.NewChaCha8([32]byte{}), s.conns[0].Pipeline()
	for i := range count {
		value := make([]byte, *size)
		random.Read(value)
		batch.Set(ctx, fmt.Sprintf(keyFormat, i), value, 0)
		if batch.Len() < 1000 && i < count-1 {
			continue
		}
		if _, err := batch.Exec(ctx); err != nil {
			return fmt.Errorf("%s: %w", s.kind, err)
		}
	}
	return s.settle(ctx)
}

// set runs redis-benchmark, and returns its requests per second.
func (s *server) set(ctx context.Context, depth, count int) (rate float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	args := strings.Fields(fmt.Sprintf("--csv -t set -c %d -d %d -r %d -n %d -P %d -s", clients, *size, *keys, count, depth))
	out, err := exec.CommandContext(ctx, *client, append(args, s.path(0, "resp"))...).Output()
	if err != nil {
		return 0, fmt.Errorf("%s at %s: %w", *client, s.kind, err)
	}
	text := strings.TrimSpace(string(out))
	row, err := csv.NewReader(strings.NewReader(text[strings.LastIndexByte(text, '\n')+1:])).Read()
	if err != nil || len(row) < 2 {
		return 0, fmt.Errorf("unexpected output of %s: %q", *client, out)
	}
	return strconv.ParseFloat(row[1], 64)
}

// fileBytes is the size of the first node's files, those that are being written included.
func (s *server) fileBytes() (sum int64) {
	filepath.WalkDir(s.path(0, "data"), func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil
		}
		if info, err := entry.Info(); err == nil { // a snapshot may have replaced it
			sum += info.Size()
		}
		return nil
	})
	return sum
}
