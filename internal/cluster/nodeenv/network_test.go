// SPDX-License-Identifier: Apache-2.0

//go:build ci

package nodeenv

import (
	"io"
	"net"
	"strings"
	"testing"
)

// A connection that starts with ProbeOpening reads as empty on the accepting side. Any other
// connection is passed through unchanged.
func TestProbeConnectionReadsAsEmpty(t *testing.T) {
	ln, err := Machine{}.Listen("127.0.0.1", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	zeros := strings.Repeat("\x00", 2000)
	for say, want := range map[string]string{
		ProbeOpening:                           "",
		ProbeOpening + zeros:                   "",
		ProbeOpening + strings.Repeat("x", 99): "",
		"LTR1" + zeros:                         "LTR1" + zeros,
		"LTR":                                  "LTR",
		"L":                                    "L",
		"":                                     "",
		zeros + ProbeOpening:                   zeros + ProbeOpening,
	} {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		in, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(c, say); err != nil {
			t.Fatal(err)
		}
		c.(*net.TCPConn).CloseWrite()
		var head [4]byte
		n, err := io.ReadFull(in, head[:])
		rest, _ := io.ReadAll(in)
		if got := string(head[:n]) + string(rest); got != want {
			t.Errorf("%.8q (%d bytes) is read as %.8q (%d bytes), %v; want %d bytes", say, len(say), got, len(got), err, len(want))
		}
		if _, half := in.(interface{ CloseWrite() error }); !half {
			t.Error("the accepted connection has no CloseWrite method")
		}
		in.Close()
		c.Close()
	}
}

// The listener discards only a bounded amount of data from a probe that never stops sending.
func TestEndlessProbeIsBounded(t *testing.T) {
	ln, err := Machine{}.Listen("127.0.0.1", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	sent := make(chan int64, 1)
	go func() {
		io.WriteString(c, ProbeOpening)
		n, _ := io.Copy(c, endless{})
		sent <- n
	}()
	in, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	var head [4]byte
	if n, err := io.ReadFull(in, head[:]); n != 0 || err != io.EOF {
		t.Errorf("read %d bytes, %v, want 0 and EOF", n, err)
	}
	in.Close()
	<-sent // the sender fails once the connection is closed
	c.Close()
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { clear(p); return len(p), nil }
