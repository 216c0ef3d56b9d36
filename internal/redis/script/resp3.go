// SPDX-License-Identifier: Apache-2.0

package script

import (
	"strings"

	"lateral/internal/redis/wire"
)

// A RESP3 type that Lua does not have is represented as a table with one entry, named after the
// type: {double = 1.5}.

// setResp implements redis.setresp, which selects the protocol version of the replies to the
// script's commands.
func (r *Run) setResp(l *state) int {
	version := checkNumber(l, 1)
	if version != 2 && version != 3 {
		raise(l, "ERR RESP version must be 2 or 3.")
	}
	r.resp3 = version == 3
	return 0
}

// RESP3 reports whether the script has asked for replies in RESP3.
func (r *Run) RESP3() bool { return r.resp3 }

// taggedTable returns the table {name = v}.
func taggedTable(l *state, name string, v value) value {
	t := l.newTable(0, 1)
	t.setField(name, v)
	return t.value()
}

// keyedReply converts the n entries of a RESP3 map or set to {map = {…}} or {set = {…}}.
func keyedReply(l *state, name string, n int64, b []byte, depth int) (_ value, rest []byte, err error) {
	t := l.newTable(0, int(min(n, 1024)))
	for range n {
		key, v := value{}, boolean(true)
		if key, b, err = parseReply(l, b, depth+1); err == nil && name == "map" {
			v, b, err = parseReply(l, b, depth+1)
		}
		if err != nil {
			return value{}, nil, err
		}
		if key.isNil() {
			return value{}, nil, invalidReply(b)
		}
		l.account(2 * slotSize)
		t.set(key, v)
	}
	return taggedTable(l, name, t.value()), b, nil
}

var withoutLineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

// writeScalar writes t if it represents an error, a status, a double or a big number, and reports
// whether it did.
func writeScalar(w *wire.Writer, t *table) bool {
	switch failed, status, double, big := t.field("err"), t.field("ok"), t.field("double"), t.field("big_number"); {
	case failed.isString():
		w.Error(strings.TrimPrefix(failed.s, "-"))
	case status.isString():
		w.Simple(withoutLineBreaks.Replace(status.s))
	case double.isNumber():
		w.Double(double.n)
	case big.isString() && w.RESP3:
		w.B = append(w.B, "("+withoutLineBreaks.Replace(big.s)+"\r\n"...)
	case big.isString():
		w.Bulk(withoutLineBreaks.Replace(big.s))
	default:
		return false
	}
	return true
}

// writeAggregate writes t as a map, a set or an array. depth is the nesting depth of its items, and
// end is the offset at which the whole reply starts.
func (r *Run) writeAggregate(t *table, depth, end int) {
	r.state.step()
	if entries := t.field("map").table(); entries != nil {
		_, n, _ := arrayShape(entries)
		r.out.Map(n)
		for k, v := range entries.all {
			r.write(k, depth, end)
			r.write(v, depth, end)
		}
		return
	}
	if entries := t.field("set").table(); entries != nil {
		_, n, _ := arrayShape(entries)
		r.out.Set(n)
		for k := range entries.all {
			r.write(k, depth, end)
		}
		return
	}
	// As in Redis, an array ends at the first nil.
	n := 0
	for !t.item(n + 1).isNil() {
		n++
	}
	r.out.Array(n)
	for i := range n {
		r.write(t.item(i+1), depth, end)
	}
}
