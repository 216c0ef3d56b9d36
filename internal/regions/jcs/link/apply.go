// SPDX-License-Identifier: Apache-2.0

package link

import (
	"fmt"

	"lateral/cache"
	"lateral/internal/cluster/jcs"
)

// apply applies a change from a Java node. A refused change is counted and does not end the
// connection.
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

// hasSameHash reports whether a removal announces a put of the same value that is held here (JCS:
// FilterRemoveByHashCode).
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

// An senderRegion identifies the changes of one Java node in one region.
type senderRegion struct {
	requester int64
	region    string
}

// maxOrigins bounds the range removals that are remembered. Beyond it all are dropped, which
// can only make a put look older than a removal just before it.
const maxOrigins = 1 << 16

// putStamp returns the version of an element; see the package comment.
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

// removeStamp returns a version newer than everything seen here.
func (l *Links) removeStamp(m *jcs.Message) cache.Stamp {
	return cache.Stamp{Time: l.c.Clock.Next(l.c.Now().UnixMilli()).Time, Node: cache.NodeID(m.Requester)}
}

// rangeRemoveStamp returns the version of a range removal. It is remembered, so that later puts by
// the same node are newer.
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
