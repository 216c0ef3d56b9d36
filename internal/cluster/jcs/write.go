// SPDX-License-Identifier: Apache-2.0

package jcs

import (
	"encoding/binary"
	"fmt"
	"time"

	"lateral/internal/base/javaser"
)

// newObject builds an instance of the class. It calls get for the value of each field.
func (s *classLayout) newObject(get func(fieldRole) any) *javaser.Object {
	p := javaser.Part{Class: s.class}
	for i, r := range s.roles {
		switch v := get(r); s.class.Fields[i].Type {
		case 'Z':
			b := byte(0)
			if v.(bool) {
				b = 1
			}
			p.Prim = append(p.Prim, b)
		case 'I':
			p.Prim = binary.BigEndian.AppendUint32(p.Prim, uint32(v.(int32)))
		case 'J':
			p.Prim = binary.BigEndian.AppendUint64(p.Prim, uint64(v.(int64)))
		default:
			p.Refs = append(p.Refs, v)
		}
	}
	return &javaser.Object{Class: s.class, Parts: []javaser.Part{p}}
}

// Object builds the Java object for the message, using the classes of m.Gen. It fails if that
// generation does not support the operation.
func (m *Message) Object() (*javaser.Object, error) {
	g := m.Gen
	if !g.usesEnums && m.Op > GetMatching || g == JCS13 && m.Op > Get || m.Op == 0 || int(m.Op) >= len(opNames) {
		return nil, fmt.Errorf("%s does not exist in JCS %s", m.Op, g.Name)
	}
	e := &m.Element
	if g == JCS4 && e.Attr == nil { // JCS 4 does not allow null attributes
		now := time.Now()
		withAttr := *e
		withAttr.Attr = &Attributes{Eternal: true, Lateral: true, Remote: true, Spool: true, MaxLife: -1, MaxIdle: -1, Created: now, Accessed: now}
		e = &withAttr
	}
	return g.descriptor.newObject(func(r fieldRole) any {
		switch r {
		case "requester":
			return m.Requester
		case "hash":
			return m.Hash
		case "element":
			return e.Object(g)
		}
		if g.usesEnums {
			return g.commands[int(m.Op)]
		}
		return int32(m.Op)
	}), nil
}

// Object builds the Java CacheElement for e, using the classes of generation g.
func (e *Element) Object(g *Generation) *javaser.Object {
	return g.element.newObject(func(r fieldRole) any {
		switch r {
		case "attributes":
			if e.Attr == nil {
				return nil
			}
			return e.Attr.object(g)
		case "region":
			if e.regionString == nil {
				e.regionString = &javaser.String{S: e.Region}
			}
			return e.regionString
		case "key":
			return e.Key
		}
		return e.Value
	})
}

func (a *Attributes) object(g *Generation) *javaser.Object {
	if a.Atomic && g.Root == JCS13.Root {
		return a.atomicObject()
	}
	return a.stockObject(g)
}

// stockObject builds the ElementAttributes of an unmodified JCS.
func (a *Attributes) stockObject(g *Generation) *javaser.Object {
	unit := a.writeUnit(g)
	var times map[fieldRole]javaser.Value
	if g == JCS4 {
		times = a.jcs4TimeFields(g)
	}
	return g.attributes.newObject(func(r fieldRole) any {
		switch r {
		case "eternal":
			return a.Eternal
		case "lateral":
			return a.Lateral
		case "remote":
			return a.Remote
		case "spool":
			return a.Spool
		case "size":
			return int32(a.Size)
		case "version":
			return int64(0)
		case "factor":
			return int64(unit / time.Millisecond)
		}
		// The remaining fields are times. JCS 4 uses java.time objects, and earlier generations use
		// longs.
		if times != nil {
			return times[r]
		}
		switch r {
		case "created":
			return a.Created.UnixMilli()
		case "accessed":
			return a.Accessed.UnixMilli()
		case "life":
			return ttlInUnits(a.MaxLife, unit)
		}
		return ttlInUnits(a.MaxIdle, unit)
	})
}

// writeUnit returns the unit in which to write MaxLife and MaxIdle. JCS 1.3 supports only seconds.
// For later generations it is the unit in which the attributes were received, if any, and otherwise
// seconds, or milliseconds if seconds would lose precision.
func (a *Attributes) writeUnit(g *Generation) time.Duration {
	if g.Root == JCS13.Root {
		return time.Second
	}
	if a.unit > 0 {
		return a.unit
	}
	if a.MaxLife > 0 && a.MaxLife%time.Second != 0 || a.MaxIdle > 0 && a.MaxIdle%time.Second != 0 {
		return time.Millisecond
	}
	return time.Second
}

// ttlInUnits converts a TTL to a count of unit, or to -1 (unlimited) if d is not positive. It
// rounds up so that nothing expires early. In particular, JCS would expire an element with a count
// of 0 at once.
func ttlInUnits(d, unit time.Duration) int64 {
	if d <= 0 {
		return -1
	}
	return int64((d-1)/unit + 1)
}

// jcs4TimeFields returns the values of the time fields and the event handler list for JCS 4
// attributes. Until the first access, the access time is the same Java object as the creation time.
func (a *Attributes) jcs4TimeFields(g *Generation) map[fieldRole]javaser.Value {
	created := javaser.Instant(a.Created)
	accessed := created
	if !a.Accessed.Equal(a.Created) {
		accessed = javaser.Instant(a.Accessed)
	}
	return map[fieldRole]javaser.Value{"created": created, "accessed": g.accessed.newObject(func(fieldRole) any { return accessed }),
		"life": javaDuration(a.MaxLife), "idle": javaDuration(a.MaxIdle), "handlers": javaser.List(nil)}
}

func javaDuration(d time.Duration) javaser.Value {
	if d <= 0 {
		d = -time.Millisecond // unlimited
	}
	return javaser.Duration(d)
}

// GroupKey builds the key of an element of a group (GroupAttrName). A nil name means the whole
// group.
func (g *Generation) GroupKey(region *javaser.String, group string, name javaser.Value) *javaser.Object {
	return g.attr.newObject(func(r fieldRole) any {
		switch r {
		case "name":
			return name
		case "group":
			return g.GroupID(region, group)
		}
		return nil // the cached toString field, which Java computes on demand
	})
}

// GroupID builds a JCS GroupId. JCS 1.3 uses it as the key that removes a whole group.
func (g *Generation) GroupID(region *javaser.String, group string) *javaser.Object {
	return g.group.newObject(func(r fieldRole) any {
		switch r {
		case "region":
			return region
		case "group":
			return &javaser.String{S: group}
		}
		return nil
	})
}
