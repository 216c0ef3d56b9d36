// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/changelog"
)

// writeBatchBytes is the size at which buffered messages are written to a JCS 1.3 or 2 node.
// Messages for JCS 3 and 4 are written one by one.
const writeBatchBytes = 64 << 10

// errNoTags reports a removal by tag, which JCS cannot express.
var errNoTags = errors.New("the protocol has no tags")

// sendChanges sends a batch of log records to the peer. seq is the sequence number of the first
// record. A change that the peer's JCS version cannot express is counted and skipped.
func (s *session) sendChanges(ctx context.Context, f *feed, records string, seq uint64) error {
	names := f.log.Names(0)
	var buf []byte
	for ; records != ""; seq++ {
		c, region, rest, err := changelog.Decode(records, f.log.Owner(), &cache.DefaultAttributes)
		if err != nil {
			return err
		}
		records = rest
		// Skip the log's bookkeeping records, and changes to regions that the peer does not share.
		if changelog.IsMark(&c) || region >= uint64(len(names)) || !s.shares(names[region]) {
			s.skip(f, seq, len(buf))
			continue
		}
		c.Region = names[region]
		m, err := s.l.message(s.g, &c)
		if err == nil && m.Op == jcs.Update {
			m.Attr.Atomic = s.putForm(ctx, c.Region) == atomicForm
		}
		var b []byte
		if err == nil {
			b, err = s.w.Encode(m)
		}
		if err != nil {
			s.l.countUnsent(f.from, s.g, c.Region, c.Element.Key, err)
			if errors.Is(err, errNoTags) {
				s.l.tagWarning.Do(func() {
					s.l.c.Logger.Warn("jcs: Java nodes keep elements removed by tag, as their protocol has no tags; logged once, see jcs_untold",
						"addr", s.addr, "region", c.Region, "tag", c.Element.Key)
				})
				s.skip(f, seq, len(buf))
				continue
			}
			s.l.warn("a change can't be sent to a Java node", "addr", s.addr, "region", c.Region, "key", cache.KeyText(c.Element.Key), "error", err)
			s.skip(f, seq, len(buf))
			continue
		}
		s.l.counters.sent.Add(1)
		if m.Op == jcs.Update {
			s.lastPut = sentPut{from: f.from, region: c.Region, key: c.Element.Key, at: time.Now()}
		}
		if f.from != "" {
			s.l.relayedTo(f.from, s.g, c.Region, c.Element.Key, c.Element.Value)
		}
		// JCS 3 and 4 need a separate write for each message. Messages for JCS 1.3 and 2 are
		// batched.
		if s.g.Framed {
			if err := s.writeMessages(ctx, b, f, seq); err != nil {
				return err
			}
			continue
		}
		if buf = append(buf, b...); len(buf) >= writeBatchBytes || records == "" {
			if err := s.writeMessages(ctx, buf, f, seq); err != nil {
				return err
			}
			buf = buf[:0]
		}
	}
	// Messages remain in the buffer if the last record was skipped.
	if len(buf) > 0 {
		return s.writeMessages(ctx, buf, f, seq-1)
	}
	return nil
}

// skip accounts for a change that is not sent to the peer. The change counts as delivered once all
// earlier changes are. The last argument is the number of bytes that are buffered but not yet
// written.
func (s *session) skip(f *feed, seq uint64, waiting int) {
	switch n := len(s.inFlight); {
	case waiting > 0: // writing the buffer will record a sequence number at or after this one
	case n == 0:
		s.markDelivered(f, seq)
	default:
		s.inFlight = append(s.inFlight, inFlightChange{s.written, f, seq})
	}
}

// send writes a message that is not from a log.
func (s *session) send(m *jcs.Message) error {
	m.Gen = s.g
	b, err := s.w.Encode(m)
	if err != nil {
		return err
	}
	return s.writeMessages(context.Background(), b, nil, 0)
}

// message translates a change into a message for JCS version g.
func (l *Links) message(g *jcs.Generation, c *cache.Change) (*jcs.Message, error) {
	m := &jcs.Message{Gen: g, Op: jcs.Remove, Requester: l.c.Requester, Hash: jcs.NoHash, Element: jcs.Element{Region: c.Region}}
	var err error
	switch c.Op {
	case cache.Put:
		m.Op = jcs.Update
		m.Attr = jcs.AttributesOf(&c.Element)
		if m.Value, err = jcs.Java(c.Element.Value); err == nil {
			m.Key, err = g.JavaKey(c.Region, c.Element.Key)
		}
		// JCS would reject a put of null, so send a removal instead.
		if m.Value == nil {
			m.Op, m.Attr = jcs.Remove, nil
		}
	case cache.RemoveAll:
		m.Op = jcs.RemoveAll
		m.Key = &javaser.String{S: "ALL"} // as JCS does
	case cache.RemoveTag:
		err = errNoTags
	case cache.RemoveGroup:
		m.Key = g.JavaGroup(c.Region, c.Element.Key)
	default:
		m.Key, err = g.JavaKey(c.Region, c.Element.Key)
		if c.Hash != 0 {
			m.Hash = l.hash(c)
		}
	}
	return m, err
}

// hash returns the Java hashCode to send with a removal that stands in for a put, or jcs.NoHash.
// The log has only Lateral's own hash of the value, so the hashCode is computed from the key's
// current value. That value may come from a later put, which is harmless: a node that already has
// the current value need not drop it.
func (l *Links) hash(c *cache.Change) int32 {
	if r, ok := l.c.Region(c.Region); ok {
		if e, ok := r.Get(l.c.Now().UnixMilli(), c.Element.Key); ok {
			if h, ok := jcs.Hash(e.Value); ok {
				return h
			}
		}
	}
	return jcs.NoHash
}
