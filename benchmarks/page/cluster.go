// SPDX-License-Identifier: Apache-2.0

package main

import (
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
)

type system struct {
	name  string
	start func(*cluster)
}

// A cluster is the processes of one system. Its methods collect their errors.
type cluster struct {
	dir       string
	addrs     []string // at which the application of each host connects
	waits     bool     // a write is followed by WAIT 1 0
	processes []*peer.Process
	relays    []net.Listener
	err       error
}

func newCluster() *cluster {
	dir, err := os.MkdirTemp("", "page")
	return &cluster{dir: dir, err: err}
}

func (c *cluster) tail() string { return peer.Tail(filepath.Join(c.dir, "log")) }

func (c *cluster) stop() {
	for _, p := range c.processes {
		p.End()
	}
	for _, ln := range c.relays {
		ln.Close()
	}
	os.RemoveAll(c.dir)
}

func (c *cluster) freePorts(n int) []int {
	ports, err := peer.FreePorts(n)
	if err != nil {
		c.err = errors.Join(c.err, err)
		return make([]int, n)
	}
	return ports
}

func (c *cluster) launch(program string, args ...string) {
	p, err := peer.Launch(program, exec.Command(program, args...), filepath.Join(c.dir, "log"))
	c.err = errors.Join(c.err, err)
	if err == nil {
		c.processes = append(c.processes, p)
	}
}

// Processes listen at the near address. The same port of the far one is a relay with a delay.
const near, far = "127.0.0.1", "127.0.0.2"

// reach returns the host at which other hosts reach a port.
func (c *cluster) reach(port int, roundTrip time.Duration) (host string) {
	if roundTrip == 0 {
		return near
	}
	ln, err := net.Listen("tcp", fmt.Sprint(far, ":", port))
	if err != nil {
		c.err = errors.Join(c.err, err)
		return far
	}
	c.relays = append(c.relays, ln)
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go relay(conn, fmt.Sprint(near, ":", port), roundTrip/2)
		}
	}()
	return far
}

func relay(from net.Conn, addr string, delay time.Duration) {
	defer from.Close()
	to, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	go copyLate(from, to, delay)
	copyLate(to, from, delay)
}

// copyLate writes each read after a delay, without holding up the next.
func copyLate(to, from net.Conn, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	defer to.Close()
	packets := make(chan packet, 1024)
	go func() {
		defer close(packets)
		buf := make([]byte, 64<<10)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			packets <- packet{append([]byte(nil), buf[:n]...), time.Now().Add(delay)}
		}
	}()
	for p := range packets {
		if wait := time.Until(p.due); wait > 0 {
			meter.Pause(wait)
		}
		to.Write(p.data) // after a failure the other direction closes from
	}
}

// startLateral starts nodes with some cacheattributes for database 0.
func (c *cluster) startLateral(settings string, hosts int, roundTrip time.Duration) {
	ports := c.freePorts(2 * hosts)
	var mesh []string
	advertised := ""
	for _, port := range ports[hosts:] {
		advertised = c.reach(port, roundTrip)
		mesh = append(mesh, fmt.Sprint(advertised, ":", port))
	}
	for i := range hosts {
		var file strings.Builder
		for setting := range strings.FieldsSeq(settings) {
			fmt.Fprintln(&file, "jcs.region.X.cacheattributes."+setting)
		}
		endpoint := []string{"UdpDiscoveryEnabled=false", "TcpListenerHost=" + near, "AdvertiseHost=" + advertised, fmt.Sprint("TcpListenerPort=", ports[hosts+i])}
		if hosts > 1 {
			endpoint = append(endpoint, "TcpServers="+mesh[(i+1)%hosts])
		}
		for _, setting := range endpoint {
			fmt.Fprintln(&file, "jcs.auxiliary.LTCP.attributes."+setting)
		}
		path, addr := filepath.Join(c.dir, fmt.Sprint(i, ".ccf")), fmt.Sprint(near, ":", ports[i])
		c.err = errors.Join(c.err, os.WriteFile(path, []byte(file.String()), 0o600))
		c.launch(*lateral, "run", "--service", fmt.Sprint("n", i), "--config", path, "--runtime-dir", filepath.Join(c.dir, "run"), "--resp", addr, "--resp-map", "0=X")
		c.addrs = append(c.addrs, addr)
	}
}

func (c *cluster) startRedis(roundTrip time.Duration, withReplica bool) {
	ports := c.freePorts(2)
	args := func(port int) []string {
		return []string{"--bind", near, "--port", fmt.Sprint(port), "--dir", c.dir, "--logfile", "log", "--save", "", "--repl-diskless-sync-delay", "0"}
	}
	c.launch(*redisPath, args(ports[0])...)
	if withReplica {
		c.launch(*redisPath, append(args(ports[1]), "--replicaof", near, fmt.Sprint(ports[0]))...)
	}
	c.addrs, c.waits = []string{fmt.Sprint(c.reach(ports[0], roundTrip), ":", ports[0])}, withReplica
}
