// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"

	"lateral/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/storage/changelog"
	"lateral/javaser"
)

// writeBatchBytes is the number of bytes of a stream that are written at once. Frames are written one by
// one.
const writeBatchBytes = 64 << 10

// errNoTags: JCS has only keys and groups.
var errNoTags = errors.New("the protocol has no tags")

// sendChanges writes records of the log. A change that has no form in the peer's generation is
// counted and left out.
func (s *session) sendChanges(ctx context.Context, f *feed, records string, seq uint64) error {
	names := f.log.Names(0)
	var buf []byte
	for ; records != ""; seq++ {
		c, region, rest, err := changelog.Decode(records, f.log.Owner(), &cache.DefaultAttributes)
		if err != nil {
			return err
		}
		records = rest
		if changelog.IsMark(&c) || region >= uint64(len(names)) || !s.shares(names[region]) {
			s.skip(f, seq, len(buf))
			continue
		}
		c.Region = names[region]
		m, err := s.l.message(s.g, &c)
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
		if f.from != "" {
			s.l.relayedTo(f.from, s.g, c.Region, c.Element.Key, c.Element.Value)
		}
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
	if len(buf) > 0 {
		return s.writeMessages(ctx, buf, f, seq-1)
	}
	return nil
}

// skip passes over a change that is not sent to the peer. It counts as arrived together with
// the changes before it.
func (s *session) skip(f *feed, seq uint64, waiting int) {
	switch n := len(s.inFlight); {
	case waiting > 0: // the next write carries this number or a later one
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

// message translates a change into a message of a generation.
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
		if m.Value == nil { // Java's null, which JCS treats as no value: it would refuse the put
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

// hash returns the Java hash of the current value, if there is one, because the log has only
// Lateral's own hash of what was put. A node that has this value need not drop it, whether it
// is from this put or a later one.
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
