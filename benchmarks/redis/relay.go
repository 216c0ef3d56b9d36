// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"lateral/benchmarks/internal/harness"
)

// Processes listen at the near address. The same port of the far one is a relay with a delay.
const near, far = "127.0.0.1", "127.0.0.2"

func address(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

// A network is the relays between some hosts. They share one delay, which may change while connections are open.
type network struct {
	delay     atomic.Int64 // ns in each direction
	listeners []net.Listener
}

// reach returns the IP address at which other hosts reach a port. The nil network has no relays.
func (n *network) reach(port int) (string, error) {
	if n == nil {
		return near, nil
	}
	ln, err := net.Listen("tcp", address(far, port))
	if err != nil {
		return "", err
	}
	n.listeners = append(n.listeners, ln)
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go n.relay(conn, address(near, port))
		}
	}()
	return far, nil
}

func (n *network) close() {
	for _, ln := range n.listeners {
		ln.Close()
	}
}

// tune sets the delay with which a PING through a relay takes a given time, or comes closest to it. The relay's own
// work and the kernel's timer add about 0.2 ms, so half the time would be too much.
func (n *network) tune(through *client, roundTrip time.Duration) {
	delay := roundTrip / 2
	n.setDelay(delay)
	for range 4 {
		excess := time.Duration(pingTime(through, 31)*float64(time.Millisecond)) - roundTrip
		delay = max(delay-excess/2, 0)
		n.setDelay(delay)
	}
}

func (n *network) setDelay(d time.Duration) {
	if n != nil {
		n.delay.Store(int64(d))
	}
}

// pingTime returns the median of some PINGs, in ms.
func pingTime(c *client, pings int) float64 {
	return medianTime(pings, func() { c.send("PING").expect("+PONG") })
}

func (n *network) relay(from net.Conn, addr string) {
	defer from.Close()
	// A node may dial the address from which a peer has come, and must not pass the relay by.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(far)}}
	to, err := dialer.Dial("tcp", addr)
	if err != nil {
		return
	}
	go n.copyLate(from, to)
	n.copyLate(to, from)
}

// copyLate writes each read after the delay, without holding up the next.
func (n *network) copyLate(to, from net.Conn) {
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
			size, err := from.Read(buf)
			if err != nil {
				return
			}
			packets <- packet{append([]byte(nil), buf[:size]...), time.Now().Add(time.Duration(n.delay.Load()))}
		}
	}()
	for p := range packets {
		if wait := time.Until(p.due); wait > 0 {
			harness.Pause(wait)
		}
		to.Write(p.data) // after a failure the other direction closes from
	}
}
