// SPDX-License-Identifier: Apache-2.0

package rdb

import "errors"

// A large value is decoded in parts, each of which is a valid value of the same kind. The last part
// of a stream carries its counters and groups. Duplicate members are detected only within a part.

// partIsFull reports whether the current part should be emitted. It is checked before adding a
// member, so the last part is never empty.
func (in *decoder) partIsFull() bool { return in.part != nil && in.maxSize-in.remaining >= PartSize }

func (in *decoder) emit(part Value) {
	if in.err == nil {
		in.fail(in.part(&part))
	}
	in.remaining = in.maxSize
}

// longText reads a string value. If the string is large, it emits all parts but the last, and
// returns the last.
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

// longCompressed decompresses an LZF string, emitting parts as it goes, and returns the last part.
func (in *decoder) longCompressed(packedSize, size uint64) string {
	if size <= PartSize {
		return in.compressed(packedSize, size)
	}
	in.setStringLength(size)
	var c packedCursor
	var out []byte
	for in.err == nil && !c.failed && uint64(len(out)) <= size {
		// Refill the input so that it always holds a complete run.
		if len(c.rest) < lzfMaxRun && packedSize > 0 {
			piece := min(packedSize, bufferSize)
			c.rest += in.raw(piece)
			packedSize -= piece
		}
		if c.rest == "" {
			break
		}
		// Emit a part, but keep a full window of output for back references.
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

// OpenPayload validates and decodes a DUMP payload. A large value is not kept in memory. Its Parts
// iterator decodes the payload again on each use. maxBytes limits the size of what is decoded in
// one piece, and the length of a string.
func OpenPayload(payload []byte, maxBytes int) (Value, error) {
	start, err := openPayload(payload, maxBytes)
	if err != nil {
		return Value{}, err
	}
	// Decode the whole payload once, to validate it and to see whether it has more than one part.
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

// emitPending emits the pending entries of large consumer groups as separate parts, and removes
// them from s.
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
