// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/transfer/respclient"
)

// A pair is two drivers that know each other by address, and their server if they have one. A writes, and B reads.
type pair struct {
	run    *harness.Run
	e      *engine // of A
	reader *engine // of B; another than e only in a mixed cluster
	s      settings
	heapMB int                 // of a JVM
	aof    bool                // the server keeps what it acknowledged, for about a second
	more   map[string][]string // further lines of cache.ccf, by role

	dir    string
	ports  []int
	a, b   *harness.Driver
	server *harness.Process
}

func newPair(r *harness.Run, e *engine, s settings, heapMB int) (*pair, error) {
	dir, err := os.MkdirTemp(r.Dir, e.short+"-")
	if err != nil {
		return nil, err
	}
	ports, err := harness.FreePorts(2)
	return &pair{run: r, e: e, reader: e, s: s, heapMB: heapMB, dir: dir, ports: ports}, err
}

// openPair returns when both drivers are ready and B follows A.
func openPair(r *harness.Run, e *engine, s settings, heapMB int) (*pair, error) {
	p, err := newPair(r, e, s, heapMB)
	if err != nil {
		return nil, err
	}
	return p, p.up()
}

// up leaves no process behind if it fails.
func (p *pair) up() error {
	for _, step := range []func() error{p.startServer, p.startB, p.startA, p.linked} { // the second finds the first
		if err := step(); err != nil {
			p.end()
			return err
		}
	}
	return nil
}

func (p *pair) startA() (err error) {
	p.a, err = p.start(p.e, "a", p.ports[0], p.ports[1])
	return err
}

func (p *pair) startB() (err error) {
	p.b, err = p.start(p.reader, "b", p.ports[1], p.ports[0])
	return err
}

// start returns a driver that is ready.
func (p *pair) start(e *engine, role string, port, peer int) (*harness.Driver, error) {
	dir := filepath.Join(p.dir, role)
	config := e.setup(p.s, port, peer)
	config.more = append(config.more, p.more[role]...)
	if err := config.writeTo(dir); err != nil {
		return nil, err
	}
	var cmd *exec.Cmd
	switch {
	case e.java:
		cmd = p.javaCommand(dir, e.short, strconv.Itoa(port), strconv.Itoa(peer))
	case e.redis:
		cmd = exec.Command(harness.Self, driverCommand, e.short, role, strconv.Itoa(p.ports[0]))
	case p.e.java || p.reader.java:
		cmd = exec.Command(harness.Self, driverCommand, e.short, role, dir, besideJava)
	default:
		cmd = exec.Command(harness.Self, driverCommand, e.short, role, dir)
	}
	cmd.Dir = dir
	d, err := p.run.Drive(e.short+" "+role, filepath.Join(dir, "log"), cmd)
	if err != nil {
		return nil, err
	}
	if err := d.Ready(); err != nil {
		d.Kill()
		return nil, err
	}
	return d, nil
}

func (p *pair) startServer() (err error) {
	if !p.e.redis {
		return nil
	}
	aof := "no"
	if p.aof {
		aof = "yes"
	}
	p.server, err = startRedis(p.run, "redis-server", p.dir, p.ports[0], "--bind", "127.0.0.1", redisForB, "--appendonly", aof, "--appendfsync", "everysec")
	return err
}

// startRedis returns when a server answers, and has read what it had on disk.
func startRedis(r *harness.Run, program, dir string, port int, args ...string) (*harness.Process, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	cmd := exec.Command(program, append([]string{"--port", strconv.Itoa(port), "--dir", dir, "--save", ""}, args...)...)
	server, err := r.Launch("redis-server", filepath.Join(dir, "log"), cmd)
	if err != nil {
		return nil, err
	}
	if err := (harness.Group{server}).Await("the start of redis-server", ordinary, func() bool { return pong(port) }); err != nil {
		server.Kill()
		return nil, server.Explain(err)
	}
	return server, nil
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }

func pong(port int) bool {
	conn, err := net.Dial("tcp", loopback(port))
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = respclient.New(conn, time.Second).Do("PING")
	return err == nil
}

func (p *pair) end() {
	for _, d := range []*harness.Driver{p.a, p.b} {
		if d != nil {
			d.Kill()
		}
	}
	if p.server != nil {
		p.server.Kill()
	}
}

// linked puts until B is seen to follow A: JCS tells a new peer nothing for a while.
func (p *pair) linked() error {
	if !p.e.replicates && !p.e.lateral() {
		return nil // each reads from the source, or is ready when it says so
	}
	follows, err := p.follows(ordinary, 500*time.Millisecond)
	if err == nil && !follows {
		return p.a.Explain(fmt.Errorf("%s: nothing that A put arrived at B within %v", p.e.name, ordinary))
	}
	return err
}

// follows has A put a key at intervals, and reports whether B has it within the limit.
func (p *pair) follows(limit, interval time.Duration) (bool, error) {
	for giveUp := time.Now().Add(limit); time.Now().Before(giveUp); {
		if _, err := p.a.Ask(2*ordinary, "seed 1 40 1000"); err != nil {
			return false, err
		}
		found, err := p.b.Ask(ordinary, "ready 1 %d", interval.Milliseconds())
		if err != nil {
			return false, err
		}
		if found[0] == 1 {
			return true, nil
		}
	}
	return false, nil
}
