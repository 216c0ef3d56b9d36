// SPDX-License-Identifier: Apache-2.0

package rdb

import "errors"

// A large value is decoded in parts, each of which is a valid value of its kind. The last part of a stream has its
// counters and groups. A member that occurs in two parts is not noticed.

// partIsFull is asked before the next member is added, so the last part is never empty.
func (in *decoder) partIsFull() bool { return in.part != nil && in.maxSize-in.remaining >= PartSize }

func (in *decoder) emit(part Value) {
	if in.err == nil {
		in.fail(in.part(&part))
	}
	in.remaining = in.maxSize
}

// longText reads the value of a string, and returns its last part.
func (in *decoder) longText() string {
	n, special := in.lengthOrSpecial()
	switch {
	case in.part == nil:
	case special && n == specialLZF:
		return in.longCompressed(in.length(), in.length())
	case !special && n > PartSize:
		in.setStringLength(n)
		for ; n > PartSize && in.err == nil; n -= PartSize {
			in.emit(Value{Text: in.raw(PartSize)})
		}
	}
	return in.textOf(n, special)
}

func (in *decoder) setStringLength(length uint64) {
	if length > uint64(in.maxSize) {
		in.tooLarge()
	}
	in.stringLength = int(length)
}

func (in *decoder) longCompressed(packedSize, size uint64) string {
	if size <= PartSize {
		return in.compressed(packedSize, size)
	}
	in.setStringLength(size)
	var c packedCursor
	var out []byte
	for in.err == nil && !c.failed && uint64(len(out)) <= size {
		if len(c.rest) < lzfMaxRun && packedSize > 0 {
			piece := min(packedSize, bufferSize)
			c.rest += in.raw(piece)
			packedSize -= piece
		}
		if c.rest == "" {
			break
		}
		if len(out) >= PartSize+lzfWindow {
			in.emit(Value{Text: string(out[:PartSize])})
			out, size = append(out[:0], out[PartSize:]...), size-PartSize
		}
		out = c.expand(out)
	}
	if c.failed || uint64(len(out)) != size {
		in.damaged("a compressed string is not valid")
	}
	return string(out)
}

var errStopped = errors.New("the reader of the parts has stopped")

// OpenPayload checks a result of DUMP. A large value has Parts, which read the payload again. most bounds what is
// decoded in one piece, and the length of a string.
func OpenPayload(payload []byte, most int) (Value, error) {
	start, err := openPayload(payload, most)
	if err != nil {
		return Value{}, err
	}
	large := false
	v, err := start.onlyValue(func(*Value) error {
		large = true
		return nil
	})
	if err != nil || !large {
		return v, err
	}
	v.Text, v.Members = "", nil
	if v.Stream != nil {
		v.Stream.Entries = nil
	}
	v.Parts = func(yield func(*Value) bool) {
		last, err := start.onlyValue(func(part *Value) error {
			if !yield(part) {
				return errStopped
			}
			return nil
		})
		if err == nil {
			yield(&last)
		}
	}
	return v, nil
}

// emitPending passes on the pending entries of large groups in parts of their own, and removes them.
func (in *decoder) emitPending(s *StreamValue) {
	const perPart = PartSize / 64
	for i := range s.Groups {
		g := &s.Groups[i]
		for len(g.Pending) > perPart {
			piece := *g
			piece.Pending, g.Pending = g.Pending[:perPart], g.Pending[perPart:]
			in.emit(Value{Kind: Stream, Stream: &StreamValue{Entries: s.Entries, LastID: s.LastID, Groups: []Group{piece}}})
			s.Entries = nil
		}
	}
}
