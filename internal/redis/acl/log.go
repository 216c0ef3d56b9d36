// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Log records the most recent denials on one host, for ACL LOG. The zero value keeps no entries
// until Limit is set. It may be used concurrently.
type Log struct {
	Limit atomic.Int64 // the most entries to keep; a change takes effect at the next denial

	mu      sync.Mutex
	entries []Entry // oldest first
	nextID  int64
	counts  map[string]int64 // the total number of denials, by Denial.Kind
}

// An Entry represents one denial, or several identical denials in quick succession.
type Entry struct {
	Denial
	Context          string // toplevel, multi or lua
	Client           string
	ID, Count        int64
	Created, Updated time.Time
}

// A denial is merged into an identical entry if that entry was updated within groupTime, and is
// among the last groupDepth entries.
const (
	groupTime  = time.Minute
	groupDepth = 10
)

// Add records a denial.
func (l *Log) Add(now time.Time, d Denial, context, client string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.counts == nil {
		l.counts = map[string]int64{}
	}
	l.counts[d.Kind()]++
	d.User, d.Object = excerpt(d.User), excerpt(d.Object)
	e := Entry{Denial: d, Context: context, ID: l.nextID, Created: now}
	// Look for a recent identical entry. If there is one, update it and move it to the end instead
	// of adding another.
	from := max(len(l.entries)-groupDepth, 0)
	i := slices.IndexFunc(l.entries[from:], func(old Entry) bool {
		return old.Denial == d && old.Context == context && now.Sub(old.Updated) <= groupTime
	})
	if i < 0 {
		l.nextID++
	} else {
		e = l.entries[from+i]
		l.entries = slices.Delete(l.entries, from+i, from+i+1)
	}
	e.Count, e.Updated, e.Client = e.Count+1, now, excerpt(client)
	l.entries = append(l.entries, e)
	l.entries = l.entries[max(int64(len(l.entries))-l.Limit.Load(), 0):]
}

// Latest returns at most n entries, newest first.
func (l *Log) Latest(n int64) []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	latest := slices.Clone(l.entries[max(int64(len(l.entries))-max(n, 0), 0):])
	slices.Reverse(latest)
	return latest
}

// Reset removes all entries, but keeps the totals that Count returns.
func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// Count returns the total number of denials of the given Denial.Kind.
func (l *Log) Count(kind string) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[kind]
}
