// SPDX-License-Identifier: Apache-2.0

package shared

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
)

// MaxBytes bounds all entries together, because each change writes them all.
const MaxBytes = 4 << 20

// Prefixes of names.
const (
	ConfigPrefix = "config/" // what CONFIG SET has chosen
	FlagPrefix   = "flag/"   // a flag of one host that counts for all
	AccessPrefix = "acl/"    // users and passwords
)

// Password names the passwords of the user default. Its value is NoPassword while any password is accepted.
const (
	Password   = AccessPrefix + "requirepass"
	NoPassword = "nopass"
)

// Source is where a stored value comes from, as operators see it.
const Source = "cluster"

// ProposedSource takes the place of Source for a value that counts only on this host.
const ProposedSource = "this host, until the cluster has a value"

// ErrFull refuses a change that would pass MaxBytes.
var ErrFull = errors.New("the shared settings would exceed 4 MiB")

// Config connects a Store with its node. The zero Config is that of a single node without files.
type Config struct {
	Entries []Entry // of the file
	Save    func(file []byte) error
	// Proposes reports whether this host waits for its cluster to begin, so that a change is only a proposal.
	Proposes func() bool
	// AwaitsCluster reports whether this host has an invitation, and has not been a part of its cluster yet.
	AwaitsCluster func() bool
	// Admit fails if this host may not change a setting now.
	Admit func(context.Context) error
	// Ask has the primary call Serve. The reply is empty if there is none that does.
	Ask func(ctx context.Context, request []byte) (reply []byte, err error)
	// Confirm returns when the other hosts have all entries of this one.
	Confirm func(context.Context) error
}

// A Store may be used concurrently.
type Store struct {
	config  Config
	entries atomic.Pointer[map[string]Entry] // a map never changes

	mu       sync.Mutex // held while entries are replaced and watchers are called
	watchers []*func(Change)
	granted  lockGrant
	proposed map[string]string // the values that this process has proposed, by name

	locked chan struct{} // is full while this host has a Lock, or asks for one

	saving chan struct{} // guards saved, and is full during a write; a wait for a mutex would stop simulated time
	saved  *map[string]Entry
}

// A Change has the entries that were applied together.
type Change struct {
	Entries []Entry
	// Missed says that other hosts have had them for an unknown time.
	Missed bool
}

// New returns a store with the entries of c.
func New(c Config) *Store {
	s := &Store{config: c, proposed: map[string]string{}, locked: make(chan struct{}, 1), saving: make(chan struct{}, 1)}
	s.entries.Store(&map[string]Entry{})
	s.Merge(Change{Entries: c.Entries})
	s.noteProposals(c.Entries)
	s.saved = s.entries.Load()
	return s
}

// Get returns a setting. It takes no lock.
func (s *Store) Get(name string) (value string, ok bool) {
	e, ok := (*s.entries.Load())[name]
	return e.Value, ok && !e.Unset
}

// All returns the settings whose names begin with a prefix, by the rest of the name.
func (s *Store) All(prefix string) map[string]string {
	values := map[string]string{}
	for name, e := range *s.entries.Load() {
		if rest, ok := strings.CutPrefix(name, prefix); ok && !e.Unset {
			values[rest] = e.Value
		}
	}
	return values
}

// Entries returns all, sorted by name.
func (s *Store) Entries() []Entry {
	return slices.SortedFunc(maps.Values(*s.entries.Load()), func(a, b Entry) int { return cmp.Compare(a.Name, b.Name) })
}

// Watch calls f with all entries, and then with each change, one call at a time. It may run in the read loop of a
// link or under the gate of commands, so it must not wait, take that gate, or change the store.
func (s *Store) Watch(f func(Change)) (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchers = append(s.watchers, &f)
	f(Change{Entries: s.Entries(), Missed: true})
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.watchers = slices.DeleteFunc(s.watchers, func(w *func(Change)) bool { return w == &f })
	}
}

// nextVersion is above those of all entries.
func (s *Store) nextVersion() uint64 {
	version := uint64(max(time.Now().UnixMicro(), 1))
	for _, e := range *s.entries.Load() {
		version = max(version, e.Version+1)
	}
	return version
}

// put numbers entries from the version that the primary has granted to a lock, or else from the next one.
func (s *Store) put(l *Lock, entries []Entry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := maps.Clone(*s.entries.Load())
	before, version := sizeOf(next), cmp.Or(l.version, s.nextVersion())
	entries = slices.Clone(entries)
	for i := range entries {
		e := &entries[i]
		e.Version = min(version+uint64(i), maxVersion)
		if l.proposes {
			e.Version = proposedVersion
		}
		if next[e.Name].Version > e.Version {
			return errConcurrentChange
		}
		next[e.Name] = *e
	}
	if sizeOf(next) > max(MaxBytes, before) {
		return ErrFull
	}
	s.noteProposals(entries)
	s.publish(next, Change{Entries: entries})
	return nil
}

func sizeOf(entries map[string]Entry) (bytes int) {
	const framing = 16
	for _, e := range entries {
		bytes += framing + len(e.Name) + len(e.Value)
	}
	return bytes
}

// confirm returns when all current hosts have applied the entries of this one.
func (s *Store) confirm(ctx context.Context, l *Lock) error {
	if err := s.Save(); err != nil {
		return fmt.Errorf("the change is in force, but is not on disk yet: %w", err)
	}
	if s.config.Confirm == nil || l.proposes {
		return nil
	}
	if err := s.config.Confirm(ctx); err != nil {
		return fmt.Errorf("the change is in force on this host, but not all others have confirmed it: %w", err)
	}
	return nil
}

// Merge applies those entries of another host that are news.
func (s *Store) Merge(c Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := maps.Clone(*s.entries.Load())
	news := Change{Missed: c.Missed}
	for _, e := range c.Entries {
		if old, known := next[e.Name]; !known || e.replaces(old) {
			next[e.Name] = e
			news.Entries = append(news.Entries, e)
		}
	}
	if len(news.Entries) > 0 {
		s.publish(next, news)
	}
}

func (s *Store) publish(next map[string]Entry, c Change) {
	s.entries.Store(&next)
	for _, f := range s.watchers {
		(*f)(c)
	}
}

// Save writes the file, unless it has all entries.
func (s *Store) Save() error {
	s.saving <- struct{}{}
	defer func() { <-s.saving }()
	latest := s.entries.Load()
	if latest == s.saved || s.config.Save == nil {
		return nil
	}
	if err := s.config.Save(encodeFile(s.Entries())); err != nil {
		return err
	}
	s.saved = latest
	return nil
}

// IsKept reports whether the store has a file.
func (s *Store) IsKept() bool { return s.config.Save != nil }

// Changes returns a channel that receives after a change, until stop is called.
func (s *Store) Changes() (_ <-chan struct{}, stop func()) {
	changed := make(chan struct{}, 1)
	return changed, s.Watch(func(Change) { sleep.Wake(changed) })
}

// ChangeTimeout bounds one attempt at a change, which waits for the disks of all hosts.
const ChangeTimeout = 10 * time.Second
