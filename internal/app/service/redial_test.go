// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
)

const (
	peerAddress  = "10.0.0.2:7000"
	otherAddress = "10.1.0.2:7000"
)

// linkedNode returns the status of a node that has one link, to a peer on another machine.
func linkedNode() cache.Status {
	return cache.Status{Endpoints: []cache.EndpointStatus{{ID: "a",
		Members: []cache.Member{{ID: "b", Node: "peer", Receive: true, Addr: peerAddress, Also: []string{otherAddress}}},
		Links:   []cache.LinkStatus{{PeerID: "b", Protocol: "mesh", Direction: "in", Local: "10.0.0.1:7000", Remote: "10.0.0.2:40000"}}}}}
}

// failWith returns a peerDialer that connects to the open addresses, and fails with err for all others.
func failWith(err error, open ...string) peerDialer {
	return func(_ context.Context, address string) (net.Conn, error) {
		if !slices.Contains(open, address) {
			return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("socket", err)}
		}
		conn, _ := net.Pipe()
		return conn, nil
	}
}

// A peer counts as blocked only if every address fails, for a reason outside this process.
func TestWhichPeersAreBlocked(t *testing.T) {
	refused, unchanged := failWith(syscall.ECONNREFUSED), func(*cache.Status) {}
	for name, x := range map[string]struct {
		dial    peerDialer
		edit    func(*cache.Status)
		blocked bool
	}{
		"refused":                       {refused, unchanged, true},
		"timed out":                     {failWith(context.DeadlineExceeded), unchanged, true},
		"second address is open":        {failWith(syscall.ECONNREFUSED, otherAddress), unchanged, false},
		"process has no descriptors":    {failWith(syscall.EMFILE), unchanged, false},
		"machine has no descriptors":    {failWith(syscall.ENFILE), unchanged, false},
		"service stops":                 {failWith(context.Canceled), unchanged, false},
		"peer has no listener":          {refused, func(st *cache.Status) { st.Endpoints[0].Members[0].Receive = false }, false},
		"peer runs on the same machine": {refused, func(st *cache.Status) { st.Endpoints[0].Links[0].Remote = "10.0.0.1:40000" }, false},
	} {
		st := linkedNode()
		x.edit(&st)
		var want []cache.BlockedPeer
		if x.blocked {
			want = []cache.BlockedPeer{{From: "a", To: "b", Address: peerAddress}}
		}
		if got := x.dial.tryLinks(t.Context(), st); !slices.Equal(got, want) {
			t.Errorf("%s: blocked peers = %v, want %v", name, got, want)
		}
	}
}

// A peer is reported after two failed checks in a row, and no longer after one success.
func TestOneFailureIsNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c redialChecker
		results := make(chan error, 1)
		st := linkedNode()
		st.Endpoints[0].Members[0].Also = nil
		go c.Run(t.Context(), func() cache.Status { return st }, func(ctx context.Context, address string) (net.Conn, error) {
			select {
			case err := <-results:
				if err != nil {
					return nil, err
				}
			default:
			}
			return failWith(nil, address)(ctx, address)
		})
		synctest.Wait()
		dropped := errors.New("dropped")
		for i, step := range []struct {
			result  error
			blocked int
		}{{dropped, 0}, {nil, 0}, {dropped, 0}, {dropped, 1}, {dropped, 1}, {nil, 0}} {
			results <- step.result
			time.Sleep(redialInterval)
			synctest.Wait()
			if got := c.Blocked(); len(got) != step.blocked {
				t.Errorf("after check %d: blocked peers = %v, want %d", i+1, got, step.blocked)
			}
		}
	})
}
