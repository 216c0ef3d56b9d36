// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"net"
	"strconv"
	"time"

	"lateral/benchmarks/internal/harness"
)

// Processes listen at the near address. The same port of the far one is a relay with a delay.
const near, far = "127.0.0.1", "127.0.0.2"

func address(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

// reach returns the IP address at which other hosts reach a port.
func (s *system) reach(port int) (string, error) {
	roundTrip := s.layout.roundTrip
	if roundTrip == 0 {
		return near, nil
	}
	ln, err := net.Listen("tcp", address(far, port))
	if err != nil {
		return "", err
	}
	s.relays = append(s.relays, ln)
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go relay(conn, address(near, port), roundTrip/2)
		}
	}()
	return far, nil
}

func relay(from net.Conn, addr string, delay time.Duration) {
	defer from.Close()
	// A node may dial the address from which a peer has come, and must not pass the relay by.
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(far)}}
	to, err := dialer.Dial("tcp", addr)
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
			harness.Pause(wait)
		}
		to.Write(p.data) // after a failure the other direction closes from
	}
}
