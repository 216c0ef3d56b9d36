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

// A Cable is a TCP proxy between hosts that can simulate a network partition. Unlike a firewall
// rule, it needs no privileges.
//
// A node distinguishes a crashed peer from an unreachable peer by how the peer's kernel responds.
// The cable therefore preserves source ports, refuses connections to a process that has exited, and
// forwards nothing while it is pulled, not even a close.
type Cable struct {
	running sync.WaitGroup

	mu        sync.Mutex
	plugged   chan struct{}               // nil unless the cable is pulled; closed by Plug
	listeners map[string]*net.TCPListener // latest listener for each public address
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

// Plug ends the partition, and delivers the data that was held back, as TCP retransmissions would.
func (c *Cable) Plug() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.plugged != nil {
		close(c.plugged)
		c.plugged = nil
		c.updateFilters()
	}
}

// updateFilters makes the listeners ignore new connections if the cable is pulled, and accept them
// otherwise. The caller must hold mu.
func (c *Cable) updateFilters() {
	for _, ln := range c.listeners {
		dropSYN(ln, c.plugged != nil)
	}
}

// Pulled reports whether traffic is held back.
func (c *Cable) Pulled() bool { return c.outage() != nil }

// outage returns a channel that is closed when the cable is plugged in again, or nil if the cable
// is not pulled.
func (c *Cable) outage() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.plugged
}

// probeEvery is how often the cable checks whether a process has started to listen.
const probeEvery = 20 * time.Millisecond

// attach starts forwarding from a public address to a private address, until ctx is done. The
// public address listens only while a process listens on the private address.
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

// serve accepts and relays connections until the private address refuses a connection.
func (c *Cable) serve(ctx context.Context, public, private string) {
	var config net.ListenConfig
	config.SetMultipathTCP(false) // MPTCP sockets do not support socket filters
	ln, err := config.Listen(ctx, "tcp", public)
	// The error needs no report here, because the nodes report the missing link.
	if err != nil {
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

// relay connects to the private address from the client's own source port, and copies data in both
// directions.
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

// copyTraffic copies one direction of a connection, and then closes the destination. It pauses
// while the cable is pulled.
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
