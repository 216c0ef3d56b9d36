// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Log has the latest denials of one host. The zero value keeps none. It may be used concurrently.
type Log struct {
	Limit atomic.Int64 // of entries; it applies from the next denial on

	mu      sync.Mutex
	entries []Entry // the latest is the last
	nextID  int64
	counts  map[string]int64 // by Denial.Kind
}

// An Entry stands for equal denials that have followed each other closely.
type Entry struct {
	Denial
	Context          string // toplevel, multi or lua
	Client           string
	ID, Count        int64
	Created, Updated time.Time
}

// An entry takes in an equal denial within this time, unless so many others have come in between.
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

// Latest returns at most n entries, the latest first.
func (l *Log) Latest(n int64) []Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	latest := slices.Clone(l.entries[max(int64(len(l.entries))-max(n, 0), 0):])
	slices.Reverse(latest)
	return latest
}

// Reset drops the entries, and keeps the counts.
func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
}

// Count returns the number of all denials of a Denial.Kind.
func (l *Log) Count(kind string) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counts[kind]
}
