// SPDX-License-Identifier: Apache-2.0

package remembered

import (
	"errors"
	"slices"
	"time"
)

// Multicast does not cross a router, but a dial does. A host that has been moved or cloned into another
// network would link with its former peers, and introduce them to the cluster of its new network. So it
// dials a peer only from the network in which it was linked with that peer.

// isElsewhere reports whether this host is not in the network in which it was linked with the peer. The
// host may have moved, or its interface may be down.
func (k *Keeper) isElsewhere(r *record) bool {
	return len(r.Via) > 0 && !slices.ContainsFunc(r.Via, k.e.Process.InNetworkOf)
}

var errMoved = errors.New("this host has left the network in which it was linked with that peer")

// MayDial returns an error if addr belongs to a peer in a network that this host has left. Discovery still
// lists such a peer for a while if the host has moved without a restart.
func (k *Keeper) MayDial(addr string) error {
	if k != nil && k.remembers(func(p *peer) bool { return slices.Contains(p.Addrs, addr) && k.isElsewhere(&p.record) }) {
		return errMoved
	}
	return nil
}

// reviewMove stops expecting the peers of a network that this host has left, once the host is linked in
// another network. They are dialled again if the host returns.
func (k *Keeper) reviewMove(now time.Time) {
	var javaAddrs []string
	k.update(func() {
		isLinkedInNetwork := func(p *peer) bool { return p.up && len(p.Via) > 0 && !k.isElsewhere(&p.record) }
		for _, p := range k.book.peers {
			if !p.up && p.State != left && k.isElsewhere(&p.record) && k.book.find(isLinkedInNetwork) != nil {
				k.book.setState(now, p, left)
				if p.Java != "" {
					javaAddrs = append(javaAddrs, p.Name)
				}
			}
		}
	})
	for _, addr := range javaAddrs {
		k.java.Forget(addr)
	}
}
