// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"net"
	"testing"
	"time"
)

// TestLeastTrip: the packet round trip is known at once, and does not depend on how long the
// other process takes to answer.
func TestLeastTrip(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Skip(err)
	}
	defer l.Close()
	dialled, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer dialled.Close()
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	for _, c := range []net.Conn{dialled, accepted} {
		if d := minRoundTrip(rawConn(c)); d <= 0 || d > time.Second {
			t.Errorf("a packet takes %v there and back", d)
		}
	}
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	if d := minRoundTrip(a); d != 0 {
		t.Errorf("%v in memory", d)
	}
}
