// SPDX-License-Identifier: Apache-2.0

package replication

// Writes depend on two things that the other hosts announce about their memory. A large write must
// fit on each of them. And deleting a key that is absent here has to be logged only if another host
// may hold values that did not come through the log.

// NoteOwnValue records that this host may hold a value that did not come through the log, such as
// one that an application has stored only locally. That stays recorded until the process exits, and
// the primary learns of it half a round trip later. A node that is embedded in an application calls
// NoteOwnValue before it has any link. It takes no lock.
func (o *Replicator) NoteOwnValue() {
	noted := o.hasOwnValues.Swap(true)
	if !noted {
		o.wake()
	}
}

// CopiesAreEqual reports whether all data hosts are linked, and none holds a value that did not
// come through the log. It takes no lock.
func (o *Replicator) CopiesAreEqual() bool { return o.peersAreEqual.Load() && !o.hasOwnValues.Load() }

// reconcilePeerMemory updates the result of CopiesAreEqual, and passes the smallest memory limits
// of the other in-sync hosts to Host.PeerRoom. The caller holds core.mu.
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
			least = Room{Bytes: m.state.Limit, Headroom: m.state.Headroom}
		default:
			least = Room{Bytes: min(least.Bytes, m.state.Limit), Headroom: min(least.Headroom, m.state.Headroom)}
		}
	}
	o.peersAreEqual.Store(equal)
	if o.host.PeerRoom != nil {
		o.host.PeerRoom(least)
	}
}

// workRoom returns the memory that one command may use on this host, which heartbeats announce; see
// Request.OriginFreeMemory.
func (c *core) workRoom() int64 {
	if c.host.WorkRoom == nil {
		return 0
	}
	return c.host.WorkRoom()
}
