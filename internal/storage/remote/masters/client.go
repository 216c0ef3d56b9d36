// SPDX-License-Identifier: Apache-2.0

// Package masters finds the masters of a Valkey deployment, and sends commands to them. A deployment
// is a single server, a master monitored by Sentinel, or a Cluster.
//
// The Client asks all Sentinels or nodes for the masters (discover.go), and never returns to a master
// that has been replaced (succession.go). Both the backing tier of a database and the remote tier of a
// cache region find their masters in this way.
//
// The backing tier also sends its commands through the Client, which does its own routing, for two
// reasons. The tier's writer must know that one process has received a whole pipeline, which a client
// that follows MOVED would hide. And a master that is down must not delay requests for other masters.
//
// Reads, batches of writes and large values use separate connections, so that a large value delays only other large
// values. A request fails when its connection stops making progress, however long the transfer takes (connection.go).
package masters

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// A Known function returns what the Lateral cluster has recorded about its tier. nodes are the
// Valkey Cluster nodes found earlier, which are tried if no configured address answers. owner is
// the ID that Valkey is expected to store under OwnerKey, or "".
type Known func() (nodes []string, owner string)

// NoneKnown is a Known function that returns nothing. It suits a server that is only being tested,
// and is not in use as the tier.
func NoneKnown() (nodes []string, owner string) { return nil, "" }

// A Client sends commands to the masters, and tracks their layout while Run is running. Its methods
// may be called concurrently.
type Client struct {
	*Config
	dialer *Dialer
	known  Known
	wake   chan struct{}          // signals that the layout may be outdated
	layout atomic.Pointer[Layout] // never nil
	tasks  sync.WaitGroup

	mu          sync.Mutex               // guards what follows
	connections map[endpoint]*connection // nil after Close
	source      string                   // the node to ask first for the layout
	failures    map[string]Failure       // by the address of a master; under "" while no layout is known
	// gaps counts how often a master has recovered from a failure.
	gaps       uint64
	lookups    lookups
	succession succession
}

// A Failure says since when requests have failed, and why. The zero value means that they work.
type Failure struct {
	Since time.Time
	Err   error
}

// After returns the failure state after an attempt that started at began and returned err. Success
// clears the state.
func (f Failure) After(began time.Time, err error) Failure {
	if err == nil {
		return Failure{}
	}
	return Failure{cmp.Or(f.Since, began), err}
}

// Exceeds reports whether requests have been failing for at least limit.
func (f Failure) Exceeds(limit time.Duration) bool {
	return f.Err != nil && time.Since(f.Since) >= limit
}

// New returns a Client that is not connected yet.
func New(config Config, known Known) *Client {
	dialer := NewDialer(config)
	c := &Client{Config: dialer.Config(), dialer: dialer, known: known, wake: make(chan struct{}, 1), connections: map[endpoint]*connection{},
		failures: map[string]Failure{"": {time.Now(), errors.New("not connected yet")}}}
	c.lookups.confirmed = map[string]time.Time{}
	c.layout.Store(new(Layout))
	return c
}

// Run periodically reads the layout and pings the masters. When ctx ends, it closes the
// connections.
func (c *Client) Run(ctx context.Context) {
	defer c.Close()
	for ctx.Err() == nil {
		began := time.Now()
		c.beginLookup()
		err := c.Discover(ctx)
		if err == errOvertaken {
			continue
		}
		c.endLookup(began, err)
		if c.Layout().Mode == "" {
			c.recordAttempt("", began, err)
		}
		for _, addr := range c.Layout().Masters {
			c.tasks.Go(func() { c.ping(ctx, addr) })
		}
		pause := leastPause
		if c.Failure().Err != nil {
			pause = mostPause
			c.Refresh()
		}
		sleep.For(ctx, pause)
		sleep.Until(ctx, c.wake, c.Heartbeat)
	}
}

// Refresh makes Run read the layout and ping the masters at once.
func (c *Client) Refresh() { sleep.Wake(c.wake) }

// Close closes the connections. Run calls it before returning.
func (c *Client) Close() {
	c.mu.Lock()
	for to := range c.connections {
		c.dropLocked(to.addr)
	}
	c.connections = nil
	c.mu.Unlock()
	c.tasks.Wait()
}

// IsClosed reports whether Close has been called, after which every request fails.
func (c *Client) IsClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.connections == nil
}

// ping checks a master by reading a key, because a Cluster that is down still answers PING.
func (c *Client) ping(ctx context.Context, addr string) {
	conn, began := c.connectionTo(endpoint{addr, forReads}), time.Now()
	first := conn != nil && conn.probing.CompareAndSwap(false, true)
	if !first {
		return
	}
	defer conn.probing.Store(false)
	err := c.pipeline(ctx, addr, Command{"HKEYS", c.KeyInSlot(c.Layout().LastSlot(addr))})[0].Err
	if Is(err, "MOVED", "ASK") {
		err = nil
	}
	if ctx.Err() == nil {
		c.recordAttempt(addr, began, err)
	}
}

func (c *Client) recordAttempt(addr string, began time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A ping can outlast its master's role. Its failure must not count when that server is promoted again.
	if addr != "" && !slices.Contains(c.Layout().Masters, addr) {
		return
	}
	last := c.failures[addr]
	c.failures[addr] = last.After(began, err)
	if err != nil && last.Err == nil {
		c.Log.Warn("a master of the tier is failing", "error", err)
		c.Refresh()
	}
	if err == nil && last.Err != nil {
		c.Log.Info("a master of the tier has recovered", "master", addr)
		c.gaps++
	}
}

// Failure returns the failure of some master, or why no master is known.
func (c *Client) Failure() (f Failure) {
	layout := c.Layout()
	if layout.Mode == "" {
		return c.failureOf("")
	}
	for _, addr := range layout.Masters {
		f = cmp.Or(f, c.failureOf(addr))
	}
	return f
}

func (c *Client) failureOf(addr string) Failure {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failures[addr]
}

// Status describes the connections.
func (c *Client) Status() cache.RemoteStatus {
	st := cache.RemoteStatus{Servers: strings.Join(c.Addrs, ","), Mode: c.Layout().Mode, Works: true, Through: true}
	st.RejectedMaster = c.lastingConflict()
	if f := c.Failure(); f.Err != nil {
		st.Works, st.Why, st.Missing = false, f.Err.Error(), time.Since(f.Since)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	st.Gaps = c.gaps
	st.Tracked = slices.DeleteFunc(slices.Clone(c.Layout().Masters), func(addr string) bool { return c.failures[addr].Err != nil })
	return st
}
