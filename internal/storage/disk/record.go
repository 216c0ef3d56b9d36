// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
)

// ErrCorrupt is wrapped by every error about a corrupt file.
var ErrCorrupt = errors.New("the file is corrupt")

const sumBytes = 8

// checksum covers key and body, so that a record under the wrong key is detected.
func checksum(key string, body []byte) uint64 {
	return xxh3.HashSeed(body, xxh3.HashString(key))
}

// encode returns the record for e, whose state must be Live, Tombstone or Floor.
func encode(e *cache.Element) []byte {
	c := cache.Change{Op: cache.Put, Element: *e}
	if e.State != cache.Live {
		c.Op, c.Element.Value = cache.Remove, cache.Value{}
	}
	// Store even an empty collection, because its tombstones record which members were removed.
	if isCollection(e) {
		c.Element.Value = e.Value.Encoded()
	}
	b := make([]byte, sumBytes, sumBytes+len(e.Key)+len(c.Element.Value.Bytes)+64)
	b = changelog.Append(b, &c, 0, 0)
	binary.BigEndian.PutUint64(b, checksum(e.Key, b[sumBytes:]))
	return b
}

// decode verifies and decodes the record b, which is stored under key. The result does not alias b.
// If the record's attributes equal *attr, the element points to attr, which saves an allocation.
func decode(key string, b []byte, attr *cache.Attributes) (e cache.Element, sum uint64, err error) {
	if len(b) < sumBytes {
		return e, 0, fmt.Errorf("%w: a record of %d bytes", ErrCorrupt, len(b))
	}
	if sum = binary.BigEndian.Uint64(b); sum != checksum(key, b[sumBytes:]) {
		return e, 0, fmt.Errorf("%w: wrong checksum of a record", ErrCorrupt)
	}
	c, _, rest, err := changelog.Decode(string(b[sumBytes:]), 0, attr)
	switch {
	case err != nil:
		return e, 0, fmt.Errorf("%w: %w", ErrCorrupt, err)
	case rest != "" || c.Element.Key != key || c.Op != cache.Put && c.Op != cache.Remove:
		return e, 0, fmt.Errorf("%w: a record is under the wrong key", ErrCorrupt)
	}
	e = c.Element
	e.State = cache.Live
	if _, _, floor := cache.SplitFloor(key); floor {
		e.State = cache.Floor
	} else if c.Op == cache.Remove {
		e.State = cache.Tombstone
	}
	if e.State != cache.Live && e.Value != (cache.Value{}) && !isCollection(&e) {
		return e, 0, fmt.Errorf("%w: a tombstone has a value", ErrCorrupt)
	}
	return e, sum, nil
}

// orderKey returns the key of e in bucketOrder, which sorts records by stamp.
func orderKey(e *cache.Element) []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 24), e.Stamp.Time)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Stamp.Node))
	return binary.BigEndian.AppendUint64(b, xxh3.HashString(e.Key))
}

// totals holds the number of records in a file, their size in bytes, and the sum of their
// checksums.
type totals struct {
	count, bytes, sum uint64
}

func (t *totals) add(record int, key int, sum uint64) {
	t.count++
	t.bytes += uint64(record + key)
	t.sum += sum
}

func (t *totals) drop(record int, key int, sum uint64) {
	t.count--
	t.bytes -= uint64(record + key)
	t.sum -= sum
}

func (t *totals) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, 24), t.count)
	b = binary.BigEndian.AppendUint64(b, t.bytes)
	return binary.BigEndian.AppendUint64(b, t.sum)
}

func isCollection(e *cache.Element) bool { return e.Value.Form == cache.FormCollection }

// remerged reports whether e is a collection with the same stamp as the version old. That happens
// when a delayed change with an older stamp is merged into a collection. The region reports such
// changes in order, so e is the more complete version.
func remerged(e, old *cache.Element) bool { return isCollection(e) && e.Stamp == old.Stamp }
