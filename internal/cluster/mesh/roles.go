// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"slices"

	"lateral/cache"
	"lateral/internal/base/role"
	"lateral/internal/storage/changelog"
)

// What a peer may ask follows from its role, which the Layer sets before the first frame of a link, and again when
// the list of hosts changes. Each row of the table of frames names the role that it needs. The read loop and the
// Outbox compare the two, so no protocol has to.
//
// The frames of cache regions are for any peer. They can name an ordered region too, which is then withheld.

// SetRole is for the Layer. A role outlasts the link, since it is that of the peer's process.
func (l *Link) SetRole(r role.Role) {
	was := role.Role(l.peer.role.Swap(int32(r)))
	if r == role.Removed && was != r {
		l.m.c.Logger.Info("a linked host has been removed from the cluster; it is told so, and is refused the databases", "peer", l.Name())
	}
}

// Role returns that of the peer.
func (l *Link) Role() role.Role { return l.peer.Role() }

// Role is role.Full unless a Layer has set another.
func (p *Member) Role() role.Role {
	if p == nil { // the link has not been adopted yet
		return role.Full
	}
	return cmp.Or(role.Role(p.role.Load()), role.Full)
}

// Permits reports whether frames of a type are exchanged with the peer.
func (l *Link) Permits(t FrameType) bool {
	f := l.m.frames[t]
	return f == nil || l.Role() >= f.Needs
}

// receiver returns the function that takes a frame of this peer.
func (l *Link) receiver(f *Frame) func(*Link, *Payload) error {
	switch {
	case l.Role() >= f.Needs:
		return f.Receive
	case f.Refuse != nil:
		return f.Refuse
	}
	return func(*Link, *Payload) error { return nil }
}

// Forbids reports whether the peer's role keeps it from the keys of a region, which may be nil.
func (l *Link) Forbids(r Region) bool { return l.Role() < role.Full && isOrderedRegion(r) }

// withholds reports whether the peer is refused a region, for its role or its build.
func (l *Link) withholds(r Region) bool { return l.withholdsOrdered() && isOrderedRegion(r) }

func (l *Link) withholdsOrdered() bool {
	return l.Role() < role.Full || l.peerHello.isTooOldForDatabases()
}

func (p *Member) withholdsOrderedLocked() bool {
	return p.Role() < role.Full || p.lastHello.isTooOldForDatabases()
}

// withholdOrdered replaces the records of ordered regions, which the log has for Java nodes and for peers with
// another mode. Records are numbered by their place, so each becomes a removal that is older than any element.
func (l *Link) withholdOrdered(records []byte) []byte {
	log, ordered := l.m.c.Log, l.m.supervisor.OrderedRegions()
	if !l.withholdsOrdered() || len(ordered) == 0 {
		return records
	}
	void := cache.Change{Op: cache.Remove, Element: cache.Element{Key: "-", Stamp: cache.Stamp{Time: 1}, State: cache.Tombstone}}
	names, out := log.Names(0), make([]byte, 0, len(records))
	for record := range changelog.Records(records) {
		region := changelog.RegionOf(record)
		if slices.Contains(ordered, names[region]) {
			out = changelog.Append(out, &void, region, log.Owner())
		} else {
			out = append(out, record...)
		}
	}
	return out
}

// IsLight reports whether the peer is a light host.
func (l *Link) IsLight() bool { return l.peerHello.Settings != nil && l.peerHello.Settings.Light }

// Copies reports whether the peer may have a copy of a region, which may be nil. A light host has none of an ordered one.
func (l *Link) Copies(r Region) bool {
	return (l.Role() == role.Full && !l.IsLight()) || !isOrderedRegion(r)
}
