// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"lateral/benchmarks/internal/meter"
	"lateral/benchmarks/internal/peer"
	"lateral/internal/transfer/respclient"
)

// A server is a process that listens at a Unix socket.
type server struct {
	isRival bool
	dir     string
	process *peer.Process
}

// start returns when the server takes writes.
func start(ctx context.Context, program string, isRival bool) (*server, error) {
	dir, err := os.MkdirTemp("", "growth")
	if err != nil {
		return nil, err
	}
	s := &server{isRival: isRival, dir: dir}
	config, logFile := filepath.Join(dir, "redis.conf"), filepath.Join(dir, "log")
	args := []string{"run", config, "--runtime-dir", filepath.Join(dir, "run")}
	if isRival {
		args = []string{config, "--logfile", logFile, "--save", ""}
	}
	err = os.WriteFile(config, fmt.Appendf(nil, "port 0\nunixsocket %q\ndir %q\nappendonly yes\n", s.socket(), dir), 0o600)
	if err == nil {
		s.process, err = peer.Launch(program, exec.Command(program, args...), logFile)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	for began := time.Now(); time.Since(began) < *timeout && ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		if _, err := s.do("DEL", "absent"); err == nil {
			return s, nil
		}
	}
	defer s.stop()
	return nil, fmt.Errorf("it does not answer:\n%s", peer.Tail(logFile))
}

func (s *server) stop() {
	s.process.End()
	os.RemoveAll(s.dir)
}

func (s *server) socket() string { return filepath.Join(s.dir, "socket") }

func (s *server) do(words ...string) (respclient.Reply, error) {
	conn, err := net.Dial("unix", s.socket())
	if err != nil {
		return respclient.Reply{}, err
	}
	defer conn.Close()
	return respclient.New(conn, *timeout).Do(words...)
}

// settle waits for up to half a second until deferred work, such as a garbage collection, is done.
func (s *server) settle() {
	pid := s.process.Cmd.Process.Pid
	for range 50 {
		before := meter.CPU(pid)
		time.Sleep(10 * time.Millisecond)
		if meter.CPU(pid)-before < time.Millisecond {
			return
		}
	}
}

func (s *server) lacksCommand(err error) bool {
	if err == nil || !s.isRival {
		return false
	}
	return strings.Contains(err.Error(), "ERR unknown command") || strings.Contains(err.Error(), "ERR syntax error")
}
