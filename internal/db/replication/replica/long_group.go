// SPDX-License-Identifier: Apache-2.0

package replica

import "lateral/internal/base/borrow"

// undecodedRecords buffers the records of a long group, in encoded form, until its end mark
// arrives. Decoded, short records would take four times the memory.
type undecodedRecords struct {
	chunks [][]byte
}

const undecodedChunk = 64 << 10

func (b *undecodedRecords) add(head, value string) {
	size, last := len(head)+len(value), len(b.chunks)-1
	if last < 0 || cap(b.chunks[last])-len(b.chunks[last]) < size {
		b.chunks = append(b.chunks, make([]byte, 0, max(size, undecodedChunk)))
		last++
	}
	b.chunks[last] = append(append(b.chunks[last], head...), value...)
}

func (b *undecodedRecords) isEmpty() bool { return len(b.chunks) == 0 }

// next removes and returns the oldest chunk of records, or "" if none is left.
func (b *undecodedRecords) next() (records string) {
	if len(b.chunks) == 0 {
		b.chunks = nil
		return ""
	}
	records = borrow.String(b.chunks[0])
	b.chunks[0], b.chunks = nil, b.chunks[1:]
	return records
}

// stageUndecoded decodes the next chunk of a long group, appends it to the log, and returns its
// changes, or nil at the end. The chunk replaces the staged changes, which must have been applied.
func (s *Subscription) stageUndecoded() []Change {
	records := s.undecoded.next()
	if records == "" {
		return nil
	}
	s.dropStaged()
	for records != "" {
		c, region, rest, _ := s.decode(records) // cannot fail, because each record was decoded once when it arrived
		s.stage(&c, region, records[:len(records)-len(rest)-len(c.Element.Value.Bytes)], true)
		records = rest
	}
	return s.logStaged()
}
