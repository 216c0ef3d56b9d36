// SPDX-License-Identifier: Apache-2.0

package eventloop

import (
	"log/slog"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// A placedPeer takes each received byte as the number of reads in a turn, or 0 as a write, and reports which loop
// has served it.
type placedPeer struct {
	Conn
	other  int
	served chan int
}

func (p *placedPeer) Turn() {
	moves := p.MoveIfDue()
	if moves {
		return
	}
	var b [1]byte
	unix.Read(p.FD, b[:])
	p.NoteTurn(int64(b[0]), b[0] == 0)
	p.served <- p.LoopNumber()
}

func (p *placedPeer) Dismiss() {}

func TestOnlyBulkReadersUseAllLoops(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	g := NewGroup(slog.New(slog.DiscardHandler))
	defer g.Close()
	var peers []*placedPeer
	for range 2 {
		fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { unix.Close(fds[0]); unix.Close(fds[1]) })
		p := &placedPeer{other: fds[1], served: make(chan int)}
		p.Conn = Conn{FD: fds[0], Handler: p}
		if added := g.Add(&p.Conn); !added {
			t.Fatal("the connection was declined")
		}
		peers = append(peers, p)
	}
	expect := func(what string, reads byte, turns int, want ...int) {
		t.Helper()
		loops := make([]int, len(peers))
		for range turns {
			for i, p := range peers {
				unix.Write(p.other, []byte{reads})
				loops[i] = <-p.served
			}
		}
		slices.Sort(loops)
		if !slices.Equal(loops, want) {
			t.Errorf("loops after %s = %v, want %v", what, loops, want)
		}
	}
	expect("small reads", bulkReads-1, 2*bulkTurns, 0, 0)
	expect("a few bulk reads", bulkReads, bulkTurns, 0, 0)
	expect("more bulk reads", bulkReads, 1, 0, 1)
	expect("small reads in between", 1, 2, 0, 1)
	expect("writes", 0, 2, 0, 0)
}
