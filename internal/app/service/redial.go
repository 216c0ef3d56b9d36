// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/ops/health"
)

// This file checks that the links of a node could be opened again. A firewall rule often spares
// the connections that exist, so it would otherwise show only after a restart.

const (
	redialInterval = 10 * time.Second
	redialTimeout  = 2 * time.Second
)

// A peerDialer opens a TCP connection.
type peerDialer func(ctx context.Context, address string) (net.Conn, error)

// A redialChecker connects to the ports of linked peers. The zero value has found nothing.
type redialChecker struct {
	blocked atomic.Pointer[[]cache.BlockedPeer]
}

// Blocked returns the peers that the last two attempts have not reached.
func (c *redialChecker) Blocked() []cache.BlockedPeer {
	if list := c.blocked.Load(); list != nil {
		return *list
	}
	return nil
}

// Run checks the links of a node until ctx is done.
func (c *redialChecker) Run(ctx context.Context, status func() cache.Status, dial peerDialer) {
	var before []cache.BlockedPeer
	sleep.Every(ctx, redialInterval, func() {
		failed := dial.tryLinks(ctx, status())
		twice := slices.DeleteFunc(slices.Clone(failed), func(p cache.BlockedPeer) bool { return !slices.Contains(before, p) })
		c.blocked.Store(&twice)
		before = failed
	})
}

// tryLinks returns the linked peers on other machines that accept no connection.
func (dial peerDialer) tryLinks(ctx context.Context, st cache.Status) (failed []cache.BlockedPeer) {
	if st.Order != nil && st.Order.Light != nil {
		return nil // there may be hundreds of light hosts
	}
	var attempts sync.WaitGroup
	var mu sync.Mutex // guards failed
	for _, e := range st.Endpoints {
		for _, l := range e.Links {
			m := health.MemberOf(&e, l.PeerID)
			if l.Protocol != "mesh" || !health.LeavesHost(l) || !m.Receive || m.Addr == "" {
				continue
			}
			addresses := append([]string{m.Addr}, m.Also...)
			if l.Direction == "out" && !slices.Contains(addresses, l.Remote) {
				addresses = slices.Insert(addresses, 0, l.Remote)
			}
			attempts.Go(func() {
				if !slices.ContainsFunc(addresses, func(address string) bool { return dial.mayBeOpen(ctx, address) }) {
					mu.Lock()
					defer mu.Unlock()
					failed = append(failed, cache.BlockedPeer{From: e.ID, To: l.PeerID, Address: addresses[0]})
				}
			})
		}
	}
	attempts.Wait()
	return failed
}

// mayBeOpen tries an address. An attempt that this process cancels, or for which it has no file descriptor, says
// nothing about the peer.
func (dial peerDialer) mayBeOpen(ctx context.Context, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, redialTimeout)
	defer cancel()
	conn, err := dial(ctx, address)
	if err == nil {
		conn.Close()
	}
	return err == nil || errors.Is(err, context.Canceled) || errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}
