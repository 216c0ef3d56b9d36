// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"lateral/internal/cluster/netconn"
)

// Discovery cannot tell production from staging if both have the same files. An endpoint without a secret
// is therefore confined to its own machine, unless the operator admits unauthenticated nodes.

// errOtherMachine is sent to the refused node too, so its text has to suit both ends.
var errOtherMachine = errors.New("it is on another machine, and a link between machines needs the same cluster.secret on both")

// outsiderMemory exceeds three of the longest intervals between the announcements of a Java node.
const outsiderMemory = 100 * time.Second

// outsiders records the other machines whose nodes a confined endpoint would link with if it had a secret.
// The zero value is ready to use.
type outsiders struct {
	mu    sync.Mutex // guards heard
	heard map[netip.Addr]time.Time
}

// Admit returns an error if the endpoint is confined, and addr belongs to another machine.
func (e *Endpoint) Admit(addr netip.Addr) error {
	if e.Config.Confined() && !e.isOwn(addr) {
		return errOtherMachine
	}
	return nil
}

func (e *Endpoint) isOwn(addr netip.Addr) bool {
	return e.Process.HasIP(addr.Unmap().WithZone("").String())
}

// dialPlain connects to a node without TLS. It checks the address only after connecting, because addr
// may be a name.
func (e *Endpoint) dialPlain(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := e.Process.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	if err := e.Admit(netconn.RemoteIP(conn)); err != nil {
		conn.Close()
		e.Reject(netconn.RemoteIP(conn), err)
		e.Owner.RefusedAt(conn.RemoteAddr().String())
		return nil, err
	}
	return conn, nil
}

// NoteOutsider records that a confined endpoint has kept out a node of its cluster at addr, or, if present is
// false, that this node has left.
func (e *Endpoint) NoteOutsider(addr netip.Addr, present bool) {
	if e.Admit(addr) == nil {
		return
	}
	o := &e.outsiders
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.heard == nil || len(o.heard) >= maxRejected {
		o.heard = map[netip.Addr]time.Time{} // nodes that are still there will be recorded again
	}
	if delete(o.heard, addr.Unmap()); present {
		o.heard[addr.Unmap()] = time.Now()
	}
}

// recentOutsiders returns the addresses that NoteOutsider has recorded recently, in order.
func (e *Endpoint) recentOutsiders() (list []string) {
	o := &e.outsiders
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, addr := range slices.SortedFunc(maps.Keys(o.heard), netip.Addr.Compare) {
		if time.Since(o.heard[addr]) < max(3*e.Config.AnnounceInterval, outsiderMemory) {
			list = append(list, addr.String())
		}
	}
	return list
}
