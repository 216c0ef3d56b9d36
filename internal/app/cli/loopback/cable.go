// SPDX-License-Identifier: Apache-2.0

package loopback

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"

	"lateral/internal/base/sleep"
)

// A Cable relays TCP connections between hosts. It can be pulled without privileges, unlike a firewall's rule.
//
// A node tells a crashed peer from a silent one by what the peer's kernel does. So the cable keeps source ports,
// refuses connections to a process that has ended, and passes nothing while it is pulled, not even a close.
type Cable struct {
	running sync.WaitGroup

	mu        sync.Mutex
	plugged   chan struct{}               // closed when the pulled cable is plugged in; nil while it is in
	listeners map[string]*net.TCPListener // the latest of each public address
}

func newCable() *Cable { return &Cable{listeners: map[string]*net.TCPListener{}} }

// Pull holds back all traffic until Plug.
func (c *Cable) Pull() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.plugged == nil {
		c.plugged = make(chan struct{})
		c.updateFilters()
	}
}

// Plug delivers what was held back, as retransmissions would.
func (c *Cable) Plug() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.plugged != nil {
		close(c.plugged)
		c.plugged = nil
		c.updateFilters()
	}
}

// updateFilters makes the listeners ignore new connections while the cable is pulled. The caller holds mu.
func (c *Cable) updateFilters() {
	for _, ln := range c.listeners {
		dropSYN(ln, c.plugged != nil)
	}
}

// Pulled reports whether traffic is held back.
func (c *Cable) Pulled() bool { return c.outage() != nil }

func (c *Cable) outage() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.plugged
}

// probeEvery is how often the cable looks for a process that does not listen.
const probeEvery = 20 * time.Millisecond

// attach relays from a public address to the private one, whenever a process listens there, until ctx ends.
func (c *Cable) attach(ctx context.Context, public, private string) {
	c.running.Go(func() {
		for ctx.Err() == nil {
			if probe, err := net.DialTimeout("tcp", private, time.Second); err == nil {
				probe.Close()
				c.serve(ctx, public, private)
			}
			sleep.For(ctx, probeEvery)
		}
	})
}

// serve accepts connections until the private address refuses one.
func (c *Cable) serve(ctx context.Context, public, private string) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // such a socket takes no filter
	ln, err := config.Listen(ctx, "tcp", public)
	if err != nil { // the nodes report the missing link
		return
	}
	defer ln.Close()
	c.mu.Lock()
	c.listeners[public] = ln.(*net.TCPListener)
	c.updateFilters()
	c.mu.Unlock()
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	for {
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		c.running.Go(func() {
			defer conn.Close()
			err := c.relay(ctx, conn, private)
			if errors.Is(err, syscall.ECONNREFUSED) {
				ln.Close()
			}
		})
	}
}

func (c *Cable) relay(ctx context.Context, from net.Conn, private string) error {
	defer context.AfterFunc(ctx, func() { from.Close() })()
	source := &net.TCPAddr{IP: from.LocalAddr().(*net.TCPAddr).IP, Port: from.RemoteAddr().(*net.TCPAddr).Port}
	to, err := (&net.Dialer{LocalAddr: source}).DialContext(ctx, "tcp", private)
	if err != nil {
		return err
	}
	c.running.Go(func() { c.copyTraffic(ctx, from, to) })
	c.copyTraffic(ctx, to, from)
	return nil
}

// copyTraffic copies one direction, and then closes its destination.
func (c *Cable) copyTraffic(ctx context.Context, to, from net.Conn) {
	defer to.Close()
	buf := make([]byte, 32<<10)
	for {
		n, readErr := from.Read(buf)
		if plugged := c.outage(); plugged != nil {
			select {
			case <-plugged:
			case <-ctx.Done():
				return
			}
		}
		_, writeErr := to.Write(buf[:n])
		if readErr != nil || writeErr != nil {
			return
		}
	}
}
