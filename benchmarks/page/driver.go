// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// A load is what clients repeat.
type load struct {
	steps    []step
	clients  int
	eachHost bool // the hosts are measured in turn, and the slowest counts; else the clients are spread over them
}

// A step is requests that are sent together, and awaited.
type step struct {
	requests int
	writes   bool
}

func get(n int) step { return step{requests: n} }
func set(n int) step { return step{requests: n, writes: true} }

func page() []step {
	reads := slices.Repeat([]step{get(1)}, 5)
	return slices.Concat(reads, []step{set(1)}, reads, []step{set(1)})
}

var value = strings.Repeat("v", 100)

// A client has one connection, and keys of its own.
type client struct {
	net.Conn
	replies *bufio.Reader
	steps   []encoded
}

type encoded struct {
	requests []byte
	lines    int // of their replies
}

func encode(s step, id int, waits bool) (e encoded) {
	add := func(lines int, words ...string) {
		e.requests = fmt.Appendf(e.requests, "*%d\r\n", len(words))
		for _, word := range words {
			e.requests = fmt.Appendf(e.requests, "$%d\r\n%s\r\n", len(word), word)
		}
		e.lines += lines
	}
	for i := range s.requests {
		key := fmt.Sprint("key:", id, ":", i)
		if s.writes {
			add(1, "SET", key, value)
		} else {
			add(2, "GET", key)
		}
	}
	if s.writes && waits {
		add(1, "WAIT", "1", "0")
	}
	return e
}

func (c *client) do(e encoded) error {
	if _, err := c.Write(e.requests); err != nil {
		return err
	}
	for range e.lines {
		line, err := c.replies.ReadSlice('\n')
		if err != nil {
			return err
		}
		if line[0] == '-' || string(line) == "$-1\r\n" {
			return fmt.Errorf("the server answers %q", line)
		}
	}
	return nil
}

// connect returns a client that has written its keys.
func connect(addr string, id int, l load, waits bool) (*client, error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	conn.SetDeadline(time.Now().Add(time.Hour))
	c := &client{Conn: conn, replies: bufio.NewReader(conn)}
	for _, s := range l.steps {
		c.steps = append(c.steps, encode(s, id, waits))
	}
	if err := c.do(encode(set(l.steps[0].requests), id, waits)); err != nil {
		conn.Close()
		return nil, err
	}
	return c, nil
}

// A driver has the groups of clients that are measured in turn.
type driver struct {
	groups [][]*client
	count  int // what one pass through the steps counts for
}

func newDriver(c *cluster, l load) (*driver, error) {
	if c.err != nil {
		return nil, c.err
	}
	for _, addr := range c.addrs {
		if err := awaitServer(addr, l, c.waits); err != nil {
			return nil, err
		}
	}
	time.Sleep(time.Second) // for the last links of the mesh
	d := &driver{groups: make([][]*client, 1), count: l.steps[0].requests}
	clients := l.clients
	if l.eachHost {
		d.groups, clients = make([][]*client, len(c.addrs)), l.clients*len(c.addrs)
	}
	for id := range clients {
		one, err := connect(c.addrs[id%len(c.addrs)], id, l, c.waits)
		if err != nil {
			return nil, err
		}
		d.groups[id%len(d.groups)] = append(d.groups[id%len(d.groups)], one)
	}
	return d, nil
}

func awaitServer(addr string, l load, waits bool) (err error) {
	for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(100 * time.Millisecond) {
		var c *client
		c, err = connect(addr, 0, l, waits)
		if err == nil {
			return c.Close()
		}
	}
	return err
}

func (d *driver) close() {
	for _, c := range slices.Concat(d.groups...) {
		c.Close()
	}
}

// rate returns the pages or requests per second of the slowest group.
func (d *driver) rate(length time.Duration) (float64, error) {
	slowest := math.Inf(1)
	for _, group := range d.groups {
		var running sync.WaitGroup
		var passes atomic.Int64
		errs, began := make([]error, len(group)), time.Now()
		for i, c := range group {
			running.Go(func() { errs[i] = c.repeat(began.Add(length), &passes) })
		}
		running.Wait()
		if err := errors.Join(errs...); err != nil {
			return 0, err
		}
		slowest = min(slowest, float64(passes.Load())*float64(d.count)/time.Since(began).Seconds())
	}
	return slowest, nil
}

func (c *client) repeat(until time.Time, passes *atomic.Int64) error {
	for time.Now().Before(until) {
		for _, e := range c.steps {
			if err := c.do(e); err != nil {
				return err
			}
		}
		passes.Add(1)
	}
	return nil
}
