// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"fmt"
	"strconv"
	"strings"
)

// A client that watches a missing key must notice if the key is created and removed again. It
// therefore also watches an absence key, whose name stands for "the key has not existed since this
// mark" (see store.Table.AbsenceMark). An absence key is never stored. It has a missing key's
// version until the watched key is created, and unknownVersion afterwards.
//
// An absence key is sent to the primary like any other watched key. A release that does not know
// absence keys finds it missing, and so ignores it.

// The name of an absence key is absencePrefix, the name of the watched key, and the mark as
// markDigits hexadecimal digits. No client's key is stored under such a name; see nameOf.
const (
	absencePrefix = escape + "absent "
	markDigits    = 16
)

// absenceMark returns the mark for keys of r that the caller is about to look up.
func absenceMark(s *Session, r *Region) uint64 {
	mark := r.memory.Table.AbsenceMark()
	// After a restart, this host may lack the stamps of removals that the primary remembers. The
	// log's time moves past them even if nothing is written.
	if r.Ordered {
		mark = max(mark, s.WritePermit.replicator.Ticks.Settled())
	}
	return mark
}

// absenceSince returns the absence key for k and a mark.
func (k Key) absenceSince(mark uint64) Key {
	return Key{k.Region, fmt.Sprintf("%s%s%0*x", absencePrefix, k.Name, markDigits, mark)}
}

// parseAbsence returns the watched key and the mark of an absence key. ok is false for any other key.
func (k Key) parseAbsence() (watched Key, mark uint64, ok bool) {
	rest, found := strings.CutPrefix(k.Name, absencePrefix)
	if !found || len(rest) <= markDigits {
		return Key{}, 0, false
	}
	split := len(rest) - markDigits
	mark, err := strconv.ParseUint(rest[split:], 16, 64)
	return Key{k.Region, rest[:split]}, mark, err == nil
}

// versionOfAbsence returns the version of the absence key for k and a mark.
func versionOfAbsence(k Key, mark uint64) watchedVersion {
	if k.Region.memory != nil && k.Region.memory.Table.ExistedSince(k.Name, mark) {
		return unknownVersion
	}
	return watchedVersion{}
}

// watchedState returns what a client has to watch for k: the key's current version and, if the key
// is missing, an absence key. Otherwise absence is the zero Key.
func watchedState(s *Session, k Key) (v watchedVersion, absence Key) {
	v = versionOf(k)
	if !v.isMissing() || k.Region.memory == nil {
		return v, Key{}
	}
	// Only a missing key pays for a mark. Look at the key again, because a value that was written
	// before the mark would not count as written since.
	mark := absenceMark(s, k.Region)
	if v = versionOf(k); v.isMissing() {
		absence = k.absenceSince(mark)
	}
	return v, absence
}

// AppendWatched appends what a client of another host has to watch for k, for Watchlist.Adopt.
func AppendWatched(b []byte, s *Session, k Key) []byte {
	v, absence := watchedState(s, k)
	b = v.append(b, k)
	if absence.Region != nil {
		b = watchedVersion{}.append(b, absence)
	}
	return b
}
