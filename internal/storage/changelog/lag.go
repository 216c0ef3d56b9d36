// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"encoding/binary"
	"iter"

	"lateral/internal/base/cache"
)

// Lag summarises the changes after sequence number acked, that is, the changes that a peer has not
// acknowledged yet. It reads those records, so its cost grows with the lag, but it does so without
// blocking writers.
func (l *Log) Lag(acked uint64, nowMs int64) cache.Lag {
	l.mu.Lock()
	next, names := l.next, l.names
	var held []chunk // copies, because Append extends the last chunk
	for i, k := range l.chunks {
		if i+1 == len(l.chunks) || l.chunks[i+1].first > acked+1 {
			// never decremented, so the buffer cannot be recycled while it is scanned below
			k.readers++
			held = append(held, *k)
		}
	}
	l.mu.Unlock()
	if acked+1 >= next {
		return cache.Lag{}
	}
	lag := cache.Lag{Changes: next - 1 - acked, Regions: map[string]cache.RegionLag{}}
	// Scan the records without holding the lock.
	for _, k := range held {
		for seq, rest := k.first, k.buf; len(rest) > 0; seq++ {
			n, w := binary.Uvarint(rest)
			rec := rest[w:min(w+int(n), len(rest))] // the value may be stored outside the buffer, in chunk.value
			rest = rest[w+len(rec):]
			if seq > acked {
				addLag(&lag, rec, n, names, nowMs)
			}
		}
	}
	return lag
}

func addLag(lag *cache.Lag, rec []byte, size uint64, names []string, nowMs int64) {
	written, region := scanRecord(rec)
	age := max(nowMs-cache.Stamp{Time: written}.UnixMilli(), 0)
	if isEvictionNotice(rec) || written == 0 { // a zero time identifies a control record of replication (see IsMark)
		age = 0
	}
	lag.Bytes += size
	lag.Millis = max(lag.Millis, age)
	if region < uint64(len(names)) {
		r := lag.Regions[names[region]]
		r.Changes++
		r.Bytes += size
		r.Millis = max(r.Millis, age)
		lag.Regions[names[region]] = r
	}
}

// isEvictionNotice reports whether rec is an eviction notice, the only kind of removal that has
// both a hash and another writer's stamp. That stamp is derived from the evicted version, so it
// says nothing about the record's age.
func isEvictionNotice(rec []byte) bool {
	const both = flagHash | flagForeign
	return cache.Op(rec[0]&opMask) == cache.Remove && rec[1]&both == both
}

// Records splits the result of Cursor.Read into single records, each including its length prefix.
func Records(records []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := records; len(rest) > 0; {
			n, w := binary.Uvarint(rest)
			if !yield(rest[:w+int(n)]) {
				return
			}
			rest = rest[w+int(n):]
		}
	}
}

// RegionOf returns the region number of a record from Records.
func RegionOf(record []byte) uint64 {
	_, w := binary.Uvarint(record)
	_, region := scanRecord(record[w:])
	return region
}

// scanRecord returns the write time (see scanStamps) and region number of rec, a trusted record
// without its length prefix.
func scanRecord(rec []byte) (written, region uint64) {
	written, at := scanStamps(rec)
	region, _ = binary.Uvarint(rec[at:])
	return written, region
}

// scanStamps returns the stamp time of the last change to the value or TTL in rec, and the offset
// of the region number. rec must not include the length prefix.
func scanStamps(rec []byte) (written uint64, at int) {
	at = 2 + 8 // operation, flags, time of the stamp
	written = binary.BigEndian.Uint64(rec[2:])
	if rec[1]&flagForeign != 0 {
		at += 8
	}
	switch rec[0] & (opReplaced | opReplacedOwn) {
	case opReplaced:
		at += 16
	case opReplaced | opReplacedOwn:
		at += 8
	}
	if rec[0]&opLife != 0 {
		life := binary.BigEndian.Uint64(rec[at:])
		if written, at = max(written, life&^lifeWritten), at+8; life&lifeWritten != 0 {
			at += 16
		}
	}
	return written, at
}
