// SPDX-License-Identifier: Apache-2.0

package replication

// What the other hosts announce about their memory concerns every write: a large one must fit on each of them, and
// the removal of an absent key matters only if one of them keeps values of its own.

// NoteOwnValue says that this host may hold a value that the log does not have, until the process ends. It takes no lock.
// The primary learns that half a round trip later. A node within an application calls it before it has a link.
func (o *Replicator) NoteOwnValue() {
	noted := o.hasOwnValues.Swap(true)
	if !noted {
		o.wake()
	}
}

// CopiesAreEqual reports whether all hosts are linked, and none holds a value that the log does not have. It takes no lock.
func (o *Replicator) CopiesAreEqual() bool { return o.peersAreEqual.Load() && !o.hasOwnValues.Load() }

// reconcilePeerMemory needs the lock.
func (o *Replicator) reconcilePeerMemory() {
	o.state.OnlyLogged = !o.hasOwnValues.Load()
	v := o.View()
	if v == nil {
		return
	}
	equal := o.MemberList.find(func(m *member) bool { return m.participates() && !m.witness && !m.state.OnlyLogged }) == nil
	var least Room
	for _, h := range v.Hosts {
		switch m := o.MemberList.linkedProcess(h.Process); {
		case h.Process == o.config.Node, h.Witness:
		case m == nil:
			equal = false
		case !h.Current, m.state.Limit == 0:
		case least.Bytes == 0:
			least = Room{Bytes: m.state.Limit, Headroom: m.state.headroom()}
		default:
			least = Room{Bytes: min(least.Bytes, m.state.Limit), Headroom: min(least.Headroom, m.state.headroom())}
		}
	}
	o.peersAreEqual.Store(equal)
	if o.host.PeerRoom != nil {
		o.host.PeerRoom(least)
	}
}

// workRoom returns what this host announces in its heartbeats; see Request.OriginRoom.
func (c *core) workRoom() int64 {
	if c.host.WorkRoom == nil {
		return 0
	}
	return c.host.WorkRoom()
}
