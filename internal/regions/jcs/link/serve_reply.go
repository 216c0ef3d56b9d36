// SPDX-License-Identifier: Apache-2.0

package link

import (
	"cmp"
	"errors"
	"os"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
)

// answer replies to a Java node's request. It consults only local memory, and replies at once even
// for a miss.
func (in *inboundConn) answer(m *jcs.Message, framed bool) error {
	l := in.l
	l.counters.questions.Add(1)
	v := in.buildReply(m)
	if v == nil {
		l.counters.misses.Add(1)
	}
	b, err := jcs.AppendReply(nil, framed, &in.ser, v)
	// If the value cannot be encoded, reply with a miss so that the Java node does not wait.
	if err != nil {
		l.warn("an answer can't be written", "region", m.Region, "error", err)
		if b, err = jcs.AppendReply(nil, framed, &in.ser, nil); err != nil {
			return err
		}
	}
	// Disconnect a Java node that does not read its reply.
	in.conn.SetWriteDeadline(time.Now().Add(l.c.AnswerTime))
	_, err = in.conn.Write(b)
	l.counters.bytesOut.Add(int64(len(b)))
	return err
}

// buildReply returns the reply to a request, or nil for a miss. It never creates a region. With
// ListenOnly it returns no elements, because the Java node would cache them.
func (in *inboundConn) buildReply(m *jcs.Message) javaser.Value {
	l := in.l
	var all []Region
	if !l.c.ListenOnly {
		all = l.c.Regions()
	}
	i := slices.IndexFunc(all, func(r Region) bool { return r.Name() == m.Region })
	var r Region
	if i >= 0 {
		r = all[i]
	}
	now := l.c.Now().UnixMilli()
	switch m.Op {
	case jcs.GetMatching:
		pattern, ok := m.Key.(*javaser.String)
		if r == nil || !ok {
			return javaser.HashMap(nil)
		}
		list, err := l.matching(r, now, pattern.S)
		if err != nil { // JCS has no way to report an error to the requester
			l.countRefused(m.Gen.Family, m.Region, "", err)
			l.warn("a Java node's pattern can't be evaluated; answering with no elements", "region", m.Region, "pattern", pattern.S, "error", err)
			return javaser.HashMap(nil)
		}
		// Drop keys that are Java objects. They matched by a name that exists only in Lateral, so
		// the Java node's pattern cannot have meant them.
		list = slices.DeleteFunc(list, func(e cache.Element) bool { return jcs.IsObject(e.Key) })
		return l.elementMap(m.Gen, in.replyForm(m), m.Region, list)
	case jcs.GetKeySet:
		if r == nil {
			return javaser.HashSet(nil)
		}
		rep, _ := r.Apply(now, cache.Command{Op: cache.Keys})
		return keySet(m.Gen, m.Region, rep.Keys)
	}
	// The remaining request is a Get of one key.
	key, whole, err := jcs.KeyOf(m.Key)
	if r == nil || err != nil || whole {
		return nil
	}
	if e, ok := r.Get(now, key); ok {
		o, err := javaElement(m.Gen, in.replyForm(m), m.Region, &e)
		if err == nil {
			return o
		}
		l.countUnsent("", m.Gen, m.Region, key, err)
	}
	return nil
}

// matching returns the elements whose keys match a Java pattern.
func (l *Links) matching(r Region, now int64, pattern string) (list []cache.Element, err error) {
	// Try the region's own matching first, which uses Go's regexp syntax.
	rep, err := r.Apply(now, cache.Command{Op: cache.GetMatching, Pattern: pattern})
	if err == nil {
		return rep.Elements, nil
	}
	// Otherwise fetch all elements, and filter them with the slower Java-compatible matcher.
	java, err := jcs.NewPattern(pattern)
	if err != nil {
		return nil, err
	}
	if rep, err = r.Apply(now, cache.Command{Op: cache.GetMatching}); err != nil {
		return nil, err
	}
	for end := time.Now().Add(l.c.AnswerTime); len(rep.Elements) > 0; rep.Elements = rep.Elements[1:] {
		left := time.Until(end) // the requester stops waiting after AnswerTime
		if left <= 0 {
			return nil, os.ErrDeadlineExceeded
		}
		is, err := java.Match(cache.KeyText(rep.Elements[0].Key), left)
		if err != nil {
			return nil, err
		}
		if is {
			list = append(list, rep.Elements[0])
		}
	}
	return list, nil
}

// errNull reports an element whose value is Java's null, which JCS treats as a missing element.
var errNull = errors.New("its value is null")

// javaElement converts a cached element to the CacheElement class of JCS version g.
func javaElement(g *jcs.Generation, form attributeForm, region string, e *cache.Element) (*javaser.Object, error) {
	key, err := g.JavaKey(region, e.Key)
	if err != nil {
		return nil, err
	}
	value, err := jcs.Java(e.Value)
	if err != nil {
		return nil, err
	}
	if value == nil {
		return nil, errNull
	}
	out := jcs.Element{Region: region, Key: key, Value: value, Attr: jcs.AttributesOf(e)}
	out.Attr.Atomic = form == atomicForm
	return out.Object(g), nil
}

// elementMap builds the HashMap from key to element that answers GET_MATCHING. Elements that cannot
// be converted are counted and left out.
func (l *Links) elementMap(g *jcs.Generation, form attributeForm, region string, list []cache.Element) javaser.Value {
	var flat []javaser.Value
	for i := range list {
		o, err := javaElement(g, form, region, &list[i])
		key, kerr := g.JavaKey(region, list[i].Key)
		if err = cmp.Or(err, kerr); err != nil {
			l.countUnsent("", g, region, list[i].Key, err)
			continue
		}
		flat = append(flat, key, o)
	}
	return javaser.HashMap(flat)
}

func keySet(g *jcs.Generation, region string, keys []string) javaser.Value {
	var list []javaser.Value
	for _, k := range keys {
		if v, err := g.JavaKey(region, k); err == nil {
			list = append(list, v)
		}
	}
	return javaser.HashSet(list)
}
