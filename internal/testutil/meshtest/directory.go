// SPDX-License-Identifier: Apache-2.0

package meshtest

import (
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// A Directory is a fake mesh.Directory. It does no discovery, and knows only the peers that the
// test or the mesh's links report to it.
type Directory struct {
	self    cache.NodeID
	changed chan struct{}

	mu    sync.Mutex // guards peers
	peers []mesh.Peer
}

func (d *Directory) Peers() []mesh.Peer {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.peers)
}

func (d *Directory) Peer(id cache.NodeID) (mesh.Peer, bool) {
	for _, p := range d.Peers() {
		if p.ID == id && id != 0 {
			return p, true
		}
	}
	return mesh.Peer{}, false
}

func (d *Directory) Learn(p mesh.Peer) {
	if old, _ := d.Peer(p.ID); p.ID != d.self && len(old.Addrs) == 0 {
		d.replace(p.ID, p)
	}
}

func (d *Directory) replace(id cache.NodeID, by ...mesh.Peer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.peers = append(slices.DeleteFunc(d.peers, func(p mesh.Peer) bool { return p.ID == id }), by...)
	select {
	case d.changed <- struct{}{}:
	default:
	}
}

func (d *Directory) Changed() <-chan struct{}  { return d.changed }
func (d *Directory) Left(id cache.NodeID)      { d.replace(id) }
func (d *Directory) Ended(id cache.NodeID)     { d.replace(id) }
func (d *Directory) Bind(string, cache.NodeID) {}
func (d *Directory) Linked(cache.NodeID, bool) {}
func (d *Directory) NextRedial() string        { return "" }
func (d *Directory) Retract(cache.NodeID)      {}
func (d *Directory) Unreachable(string, error) {}
