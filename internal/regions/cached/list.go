// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"lateral/internal/base/cache"
	"lateral/internal/storage/disk"
)

// Listings include keys that are only on disk, because a get would find them. Elements move between
// memory and disk during a scan, and disks have no hash order, so a region with disks is scanned in
// stamp order. Rewriting a key gives it a later stamp. A scan that starts with the oldest stamp,
// and reads memory before the disks for each page, therefore returns every key that exists
// throughout the scan.

// scanUnit is the precision with which a cursor records the start time of its scan.
const scanUnit = time.Minute

// A cursor consists of, from the highest bit: the stamp time to resume from (42 bits of Unix ms,
// enough until 2109), the minute in which the scan began modulo 8 (beganBits), and cursorZeroBits
// zero bits.
const (
	cursorZeroBits = 19
	beganBits      = 3
)

func encodeCursor(at, began int64) uint64 {
	return (uint64(max(at, 1))<<beganBits | uint64(began)&(1<<beganBits-1)) << cursorZeroBits
}

// decodeCursor returns the time to resume from (Unix ms), and the minute in which the scan began
// (counted from 1970).
func decodeCursor(from uint64, now int64) (at, began int64) {
	minute := now / scanUnit.Milliseconds()
	if from == 0 {
		return 0, minute
	}
	began = int64(from >> cursorZeroBits & (1<<beganBits - 1))
	// The cursor holds only the low bits of the start minute, so take the latest minute that has
	// these bits. For a scan that has run for more than 8 minutes, this is later than the true
	// start.
	began = minute - (minute-began)&(1<<beganBits-1)
	return int64(from >> (cursorZeroBits + beganBits)), began
}

// ScanAll returns the next page of about n keys from memory and disks, and the cursor for the
// following page. A cursor of 0 starts a scan, and marks its end.
func (m *Region) ScanAll(now int64, from uint64, n int) (keys []string, next uint64) {
	if len(m.Disks) == 0 {
		return m.Region.Table().Scan(now, from, n)
	}
	at, began := decodeCursor(from, now)
	if at > (began+1)*scanUnit.Milliseconds() {
		// All remaining keys were written after the scan began. Return them at once, because paging
		// might never catch up with the writers.
		n = math.MaxInt
	}
	var found []disk.KeyTime
	inPiece := func(at int64, key string) { found = append(found, disk.KeyTime{At: at, Key: key}) }
	end := m.Region.Table().Since(now, at, n, inPiece)
	inMemory := len(found)
	// Add the keys from the disks. The page ends at the earliest time at which any source stopped.
	for _, d := range m.Disks {
		onDisk, last := d.Since(at, max(n, inMemory))
		end = min(end, last)
		for _, k := range onDisk {
			if _, listed := slices.BinarySearchFunc(found[:inMemory], k, compareDated); listed || k.At >= end {
				continue // Skipping the key here avoids reading its record.
			}
			if e, state := d.Look(k.Key); state == cache.KnownLive && e.Stamp.UnixMilli() == k.At && m.Region.IncludedInScan(now, &e) {
				found = append(found, k)
			}
		}
	}
	// On the last page, read memory again: a put may have moved a key from disk to memory, and no
	// later page would find it.
	if end == math.MaxInt64 {
		m.Region.Table().Since(now, at, math.MaxInt, inPiece)
	}
	slices.SortFunc(found, func(a, b disk.KeyTime) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.At, b.At)) })
	for i, k := range found {
		if k.At < end && (i == 0 || found[i-1].Key != k.Key) {
			keys = append(keys, k.Key)
		}
	}
	if end == math.MaxInt64 {
		return keys, 0
	}
	return keys, encodeCursor(end, began)
}

func compareDated(a, b disk.KeyTime) int {
	return cmp.Or(cmp.Compare(a.At, b.At), cmp.Compare(a.Key, b.Key))
}

// maxMatched limits the total size of the values that one GetMatching reads from disk into memory.
const maxMatched = 64 << 20

var errMatched = fmt.Errorf("more than %d MB of values on disk match, which are not read into memory at once; match fewer keys, or list them and get them one by one", maxMatched>>20)

// List answers Keys and GetMatching from memory and disks.
func (m *Region) List(now int64, c *cache.Command) (cache.Reply, error) {
	rep, err := m.Region.Apply(now, *c)
	if err != nil || len(m.Disks) == 0 {
		return rep, err
	}
	matches, err := cache.KeyPattern(c.Pattern)
	if err != nil {
		return cache.Reply{}, err
	}
	l := lister{values: c.Op == cache.GetMatching, rep: rep, seen: map[string]bool{}}
	l.markSeen(&rep)
	found := func(e *cache.Element) bool {
		return !matches(e.Key) || l.seen[e.Key] || !m.Region.IsOnlyOnDisk(e) || l.add(e)
	}
	keys := literalKeys(c.Pattern)
	for _, d := range m.Disks {
		for _, key := range keys {
			if e, state := d.Look(key); state == cache.KnownLive {
				found(&e)
			}
		}
		if keys == nil {
			d.Each(prefixes(c.Pattern), found)
		}
	}
	// Query memory again, because a concurrent write may have moved a key from disk to memory.
	again, err := m.Region.Apply(now, *c)
	l.addAll(&again)
	return l.rep, errors.Join(err, l.err)
}

// literalKeys returns the keys that pattern can match if it is a literal string, and otherwise nil.
// Such keys can be looked up without scanning the whole disk.
func literalKeys(pattern string) (keys []string) {
	if re, err := regexp.Compile(pattern); err == nil && pattern != "" {
		if text, whole := re.LiteralPrefix(); whole && !strings.ContainsRune(text, utf8.RuneError) {
			return cache.KeysOfText(text)
		}
	}
	return nil
}

// prefixes returns the prefixes to scan on disk for keys that may match pattern. They include NUL,
// because keys that are not plain strings are stored with that prefix, whatever their displayed
// text.
func prefixes(pattern string) []string {
	if re, err := regexp.Compile(pattern); err == nil {
		text, _ := re.LiteralPrefix()
		text, _, _ = strings.Cut(text, string(utf8.RuneError)) // Stop at RuneError, which matches any byte that is not valid UTF-8.
		if text != "" && text[0] != 0 {
			return []string{text, "\x00"}
		}
	}
	return []string{""}
}

// A lister builds the reply to Keys or GetMatching, without duplicates.
type lister struct {
	values bool
	rep    cache.Reply
	seen   map[string]bool
	bytes  int
	err    error
}

func (l *lister) markSeen(rep *cache.Reply) {
	for _, k := range rep.Keys {
		l.seen[k] = true
	}
	for i := range rep.Elements {
		l.seen[rep.Elements[i].Key] = true
	}
}

func (l *lister) add(e *cache.Element) bool {
	l.seen[e.Key] = true
	if !l.values {
		l.rep.Keys = append(l.rep.Keys, e.Key)
		return true
	}
	l.bytes += e.Value.Size()
	if l.bytes > maxMatched {
		l.err = errMatched
		return false
	}
	l.rep.Elements = append(l.rep.Elements, *e)
	return true
}

// addAll adds the keys or elements of rep that are still missing, and sorts the reply.
func (l *lister) addAll(rep *cache.Reply) {
	for _, k := range rep.Keys {
		if !l.seen[k] {
			l.rep.Keys = append(l.rep.Keys, k)
		}
	}
	for i := range rep.Elements {
		if !l.seen[rep.Elements[i].Key] {
			l.rep.Elements = append(l.rep.Elements, rep.Elements[i])
		}
	}
	slices.Sort(l.rep.Keys)
	slices.SortFunc(l.rep.Elements, func(a, b cache.Element) int { return cmp.Compare(a.Key, b.Key) })
	l.rep.Count = len(l.rep.Keys) + len(l.rep.Elements)
	if l.err != nil {
		l.rep = cache.Reply{}
	}
}
