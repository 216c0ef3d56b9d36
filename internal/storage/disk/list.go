// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"go.etcd.io/bbolt"

	"lateral/internal/base/cache"
)

// listChunk is how many records are read in one transaction: bbolt cannot reuse pages while a
// reader is active.
const listChunk = 1000

// A KeyTime is a key with the time of its version, in Unix milliseconds.
type KeyTime struct {
	At  int64
	Key string
}

// Since lists the stored and queued keys whose versions were written at or after minTime, in Unix
// ms. It returns the n oldest, plus any others from the same millisecond as the last of them. next
// is the time to continue from, or math.MaxInt64 at the end.
//
// The result may include removed or expired keys; use Look to check. A key that is written again
// gets a later time, so a caller that pages through the list misses no key.
func (d *Disk) Since(minTime int64, n int) (keys []KeyTime, next int64) {
	d.mu.Lock()
	keys = appendSince(keys, d.queue, minTime)
	if d.writing != nil {
		keys = appendSince(keys, d.writing, minTime)
	}
	// The queue is read before the store, so that a key that moves from the queue to the store is
	// not missed.
	d.mu.Unlock()
	d.files.RLock()
	s, err := d.currentStore(), error(nil)
	next = math.MaxInt64
	if s != nil {
		keys, next, err = s.since(keys, minTime, n)
	}
	d.files.RUnlock()
	if err != nil {
		d.dropCorruptStore(s, err)
		return nil, math.MaxInt64
	}
	slices.SortFunc(keys, func(a, b KeyTime) int { return cmp.Or(cmp.Compare(a.At, b.At), strings.Compare(a.Key, b.Key)) })
	keys = slices.Compact(keys)
	if len(keys) > n {
		next = min(next, keys[n-1].At+1)
	}
	end := len(keys)
	for end > 0 && keys[end-1].At >= next {
		end--
	}
	return keys[:end], next
}

func appendSince(keys []KeyTime, b *writeBatch, from int64) []KeyTime {
	for key, n := range b.notes {
		if at := n.e.Stamp.UnixMilli(); n.kind == put && at >= from {
			keys = append(keys, KeyTime{at, key})
		}
	}
	return keys
}

// since appends the n oldest stored keys that were written at or after minTime, plus any others
// from the same millisecond as the last of them. next is the time at which further keys begin.
func (s *boltStore) since(keys []KeyTime, minTime int64, n int) (_ []KeyTime, next int64, err error) {
	next = math.MaxInt64
	err = s.view(func(tx *bbolt.Tx) error {
		c := tx.Bucket(bucketOrder).Cursor()
		seek := binary.BigEndian.AppendUint64(nil, cache.StampAt(minTime, 0).Time)
		for at, key := c.Seek(seek); at != nil; at, key = c.Next() {
			if len(at) < 8 {
				return ErrCorrupt
			}
			ms := cache.Stamp{Time: binary.BigEndian.Uint64(at)}.UnixMilli()
			if n <= 0 && ms != keys[len(keys)-1].At {
				next = ms
				break
			}
			keys = append(keys, KeyTime{ms, string(key)})
			n--
		}
		return nil
	})
	return keys, next, err
}

// Each calls yield for every live element whose key begins with one of prefixes, until yield
// returns false. The order is unspecified, and an element may be yielded twice. Elements that are
// added or removed concurrently may or may not be included. Each reads whole records, a few MB at a
// time. yield may call methods of d.
func (d *Disk) Each(prefixes []string, yield func(e *cache.Element) bool) {
	// Handle queued keys first, and skip them in the scan of the file below.
	seen := map[string]bool{}
	d.mu.Lock()
	for _, b := range []*writeBatch{d.queue, d.writing} {
		if b == nil {
			continue
		}
		for key := range b.notes {
			seen[key] = slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) })
		}
	}
	d.mu.Unlock()
	for key, wanted := range seen {
		if !wanted {
			continue
		}
		if e, state := d.Look(key); state == cache.KnownLive && !yield(&e) {
			return
		}
	}
	for _, p := range prefixes {
		for at, more := "", true; more; more = at != "" {
			var part []cache.Element
			part, at = d.readChunk(p, at)
			for i := range part {
				if !seen[part[i].Key] && !yield(&part[i]) {
					return
				}
			}
		}
	}
}

// readChunk reads the next chunk of live elements with the given prefix, starting after lastKey. It
// returns the key to continue after, or "" at the end.
func (d *Disk) readChunk(prefix, lastKey string) (found []cache.Element, last string) {
	d.files.RLock()
	s, err := d.currentStore(), error(nil)
	if s != nil {
		last, err = s.each(prefix, lastKey, listChunk, func(e *cache.Element, _ []byte, _ uint64) error {
			found = append(found, *e)
			return nil
		})
	}
	d.files.RUnlock()
	if err != nil {
		d.dropCorruptStore(s, err)
		return nil, ""
	}
	now := d.c.Now().UnixMilli()
	// Filter out dead records. A key with a queued change has to be looked up again.
	var again []string
	d.mu.Lock()
	found = slices.DeleteFunc(found, func(e cache.Element) bool {
		if n, void := d.queuedLocked(e.Key); n != nil && !void {
			again = append(again, e.Key)
			return true
		}
		return d.wiping || e.State != cache.Live || d.coveredLocked(&e) || d.isExpired(&e, now)
	})
	d.mu.Unlock()
	for _, key := range again {
		if e, state := d.Look(key); state == cache.KnownLive {
			found = append(found, e)
		}
	}
	return found, last
}
