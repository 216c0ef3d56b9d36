// SPDX-License-Identifier: Apache-2.0

package link

import (
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
)

// apply applies a change from a Java node to its region. A rejected change is counted and logged,
// and the connection stays open.
func (in *inboundConn) apply(m *jcs.Message) {
	l := in.l
	if !l.c.Receive {
		l.counters.unapplied.Add(1)
		return
	}
	r, ok := l.c.Region(m.Region)
	if !ok {
		l.counters.unapplied.Add(1)
		return
	}
	c, err := l.command(r, m)
	// Relay the change even if the hash check below drops it here, because other Java nodes may
	// hold a different value than this node.
	if err == nil && l.c.Bridge {
		l.relay(m.Gen, &c)
	}
	if err == nil && c.Op == cache.Remove && l.hasSameHash(r, m, c.Key) {
		l.counters.filtered.Add(1)
		return
	}
	if err == nil {
		_, err = r.Apply(l.c.Now().UnixMilli(), c)
	}
	if err == nil {
		in.remember(&c)
		err = l.applyAsWritten(r, m, c)
	}
	if err != nil {
		l.counters.unapplied.Add(1)
		l.countRefused(m.Gen.Family, m.Region, cache.KeyText(c.Key), err)
		l.warn("a Java node's change was refused", "region", m.Region, "op", m.Op.String(), "error", err)
	}
}

// command translates a message into a region command.
func (l *Links) command(r Region, m *jcs.Message) (c cache.Command, err error) {
	c = cache.Command{Origin: cache.FromLateral, Region: m.Region}
	if m.Op == jcs.RemoveAll {
		c.Op, c.Stamp = cache.RemoveAll, l.rangeRemoveStamp(m)
		return c, nil
	}
	whole := false
	if c.Key, whole, err = jcs.KeyOf(m.Key); err != nil {
		return c, err
	}
	switch {
	case m.Op == jcs.Update && !whole:
		c.Op = cache.Put
		c.Value, err = jcs.ValueOf(m.Value)
		a := m.Attr.Cache()
		c.Attr, c.Accessed, c.Stamp = &a, m.Attr.Accessed.UnixMilli(), l.putStamp(r, m, c.Key)
	case m.Op == jcs.Remove && whole:
		c.Op, c.Stamp = cache.RemoveGroup, l.rangeRemoveStamp(m)
	case m.Op == jcs.Remove && cache.IsPrefix(c.Key):
		c.Op, c.Stamp = cache.Remove, l.rangeRemoveStamp(m)
	case m.Op == jcs.Remove:
		c.Op, c.Stamp = cache.Remove, l.removeStamp(m)
	default:
		err = fmt.Errorf("%s of the key of a whole group", m.Op)
	}
	return c, err
}

// hasSameHash reports whether the removal m can be ignored. A Java node may send a removal in place
// of a put, along with the hash of the new value. If the local value has the same hash, it is
// considered up to date and is kept (FilterRemoveByHashCode in JCS).
func (l *Links) hasSameHash(r Region, m *jcs.Message, key string) bool {
	if m.Hash == jcs.NoHash || !l.c.Filter {
		return false
	}
	e, ok := r.Get(l.c.Now().UnixMilli(), key)
	if !ok {
		return false
	}
	h, ok := jcs.Hash(e.Value)
	return ok && h == m.Hash
}

// A senderRegion identifies the changes that one Java node makes in one region.
type senderRegion struct {
	requester int64
	region    string
}

// maxOrigins bounds Links.lastRangeRemoval, whose keys are chosen by peers. When the map is full it
// is cleared. At worst, a put then looks older than a removal that came just before it.
const maxOrigins = 1 << 16

// putStamp returns the version for a put, which is normally the element's creation time. One node's
// changes must take effect in the order in which it sent them. So if necessary the version is
// raised above that node's previous change of the key, and above its last removal of a prefix,
// group or region. See "Versions" in the package comment.
func (l *Links) putStamp(r Region, m *jcs.Message, key string) cache.Stamp {
	s := m.Stamp()
	if e, ok := r.Lookup(key); ok && e.Stamp.Node == s.Node && e.Stamp.Time >= s.Time {
		s.Time = e.Stamp.Time + 1
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if floor := l.lastRangeRemoval[senderRegion{m.Requester, m.Region}]; floor >= s.Time {
		s.Time = floor + 1
	}
	return s
}

// removeStamp returns the version for a removal, which is newer than every version that this node
// has seen.
func (l *Links) removeStamp(m *jcs.Message) cache.Stamp {
	return cache.Stamp{Time: l.c.Clock.Next(l.c.Now().UnixMilli()).Time, Node: cache.NodeID(m.Requester)}
}

// rangeRemoveStamp returns the version for the removal of a prefix, group or region. It records the
// version so that putStamp can make the sender's later puts newer.
func (l *Links) rangeRemoveStamp(m *jcs.Message) cache.Stamp {
	s := l.removeStamp(m)
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.lastRangeRemoval) >= maxOrigins {
		clear(l.lastRangeRemoval)
	}
	l.lastRangeRemoval[senderRegion{m.Requester, m.Region}] = s.Time
	return s
}

// applyAsWritten also applies a change to the entry that old files have for the same Java key, if
// there is one. Such a key is the object exactly as it was serialized (see jcs.KeyAsWritten), so the
// stored bytes may differ from the canonical c.Key.
//
// The region finds entries under the common old encodings without help. But some encodings depend
// on which parts of the key the sender wrote as back references, and can be derived only from the
// message.
func (l *Links) applyAsWritten(r Region, m *jcs.Message, c cache.Command) error {
	if !jcs.IsTyped(c.Key) {
		return nil
	}
	written, _, err := jcs.KeyAsWritten(m.Key)
	if err != nil || written == c.Key {
		return err
	}
	if e, _ := r.Lookup(written); e.Attr == nil || e.State != cache.Live || e.Stamp == c.Stamp {
		return nil
	}
	c.Key = written
	_, err = r.Apply(l.c.Now().UnixMilli(), c)
	return err
}
