// SPDX-License-Identifier: Apache-2.0

package settingstore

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

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
)

// MaxBytes bounds the total size of all entries, because every change rewrites the whole file.
const MaxBytes = 4 << 20

// Prefixes of names.
const (
	ConfigPrefix = "config/" // values set with CONFIG SET
	FlagPrefix   = "flag/"   // a flag of one host that applies to all hosts
	AccessPrefix = "acl/"    // users and passwords
)

// Password is the name of the entry that holds the passwords of the user "default". Its value is
// NoPassword if any password is accepted.
const (
	Password   = AccessPrefix + "requirepass"
	NoPassword = "nopass"
)

// Source is the origin shown to operators for a value from the shared settings.
const Source = "cluster"

// ProposedSource is shown instead of Source for a proposal, which applies only on this host.
const ProposedSource = "this host, until the cluster has a value"

// ErrFull is returned for a change that would exceed MaxBytes.
var ErrFull = errors.New("the shared settings would exceed 4 MiB")

// ErrNotStored is returned by Replicate if no host with all keys could write its settings file.
var ErrNotStored = errors.New("the disks of all hosts are full or have failed")

// Config connects a Store with its node. The zero Config is that of a single node without files.
type Config struct {
	Entries []Entry // the entries read from the file
	Save    func(file []byte) error
	// Proposes reports whether this host is waiting for its cluster to be founded. A change is then
	// only a proposal, which applies on this host alone.
	Proposes func() bool
	// AwaitsCluster reports whether this host has an invitation but has not joined its cluster yet.
	AwaitsCluster func() bool
	// Primary returns the process of the primary in this host's view, or 0 if there is no view. It must
	// not block. Only a Gossip needs it.
	Primary func() cache.NodeID
	// Admit fails if this host may not change a setting now. Otherwise it waits until all in-sync
	// replicas have received this host's entries.
	Admit func(context.Context) error
	// Ask sends a request to Store.Serve on the primary. The reply is empty if there is no primary
	// that serves such requests.
	Ask func(ctx context.Context, request []byte) (reply []byte, err error)
	// Confirm blocks until the other hosts have all of this host's entries.
	Confirm func(context.Context) error
	// Replicate saves this host's entries, and blocks until they are in force on all hosts that
	// serve clients. It tolerates faulty disks; see Gossip.Replicate.
	Replicate func(context.Context) error
}

// A Store holds one host's replica of the shared settings. It is safe for concurrent use.
type Store struct {
	config  Config
	secrets *Secrets                         // nil if there are none
	entries atomic.Pointer[map[string]Entry] // copy-on-write: a published map is never modified

	mu       sync.Mutex // held while entries are replaced and watchers are called
	watchers []*func(Change)
	granted  lockGrant
	proposed map[string]string // the values that this process has proposed, by name

	locked chan struct{} // full while this host holds or is requesting the Lock

	// saving is a mutex that guards saved and is held while the file is written. It is a channel
	// because waiting for a sync.Mutex would stop simulated time in tests.
	saving chan struct{}
	saved  *map[string]Entry
	// onDisk holds the entries of the last successful write. Unlike saved, it can be read while the
	// disk hangs.
	onDisk atomic.Pointer[map[string]Entry]
	// unsaved is the error of the last attempt to write the file, or nil if that has succeeded.
	unsaved atomic.Pointer[error]
	// savingSince is when the write of the file began, or nil if none is in progress.
	savingSince atomic.Pointer[time.Time]

	// hasMissed is set if a Change with Missed was applied since the last BeforeNewView. Its entries may have
	// been acknowledged while this host was away, so no other host has waited for this host's disk.
	hasMissed    atomic.Bool
	lastPrepared atomic.Uint64 // the version of the last change that this process has prepared
}

// A Change holds entries that were applied together.
type Change struct {
	Entries []Entry
	// Missed is true if this host is catching up on the entries, as when a link comes up, rather
	// than learning of them as they are made. Other hosts may have had them for an unknown time.
	Missed bool

	isNewBranch bool // the store has moved to another branch
}

// New returns a store with the entries of c.
func New(c Config) *Store {
	s := &Store{config: c, proposed: map[string]string{}, locked: make(chan struct{}, 1), saving: make(chan struct{}, 1)}
	s.entries.Store(&map[string]Entry{})
	s.Merge(Change{Entries: c.Entries})
	s.noteProposals(c.Entries)
	s.saved = s.entries.Load()
	s.onDisk.Store(s.saved)
	// Clients may have seen a prepared change before the restart.
	if prepared, exists := s.prepared(); exists {
		s.apply(prepared, s.branch())
		s.hasMissed.Store(true)
	}
	return s
}

// Get returns a setting. It takes no lock.
func (s *Store) Get(name string) (value string, ok bool) {
	e, ok := (*s.entries.Load())[name]
	return e.Value, ok && !e.Unset
}

// All returns the settings whose names begin with prefix, keyed by the rest of the name.
func (s *Store) All(prefix string) map[string]string {
	values := map[string]string{}
	for name, e := range *s.entries.Load() {
		if rest, ok := strings.CutPrefix(name, prefix); ok && !e.Unset {
			values[rest] = e.Value
		}
	}
	return values
}

// Entries returns all entries, sorted by name.
func (s *Store) Entries() []Entry {
	return slices.SortedFunc(maps.Values(*s.entries.Load()), func(a, b Entry) int { return cmp.Compare(a.Name, b.Name) })
}

// Watch calls f with all current entries, and then with each change, one call at a time. f may run
// in a link's read loop or under the command lock, so it must not block, take the command lock, or
// change the store.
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

// nextVersion returns a version higher than that of any entry, and at least the current time in
// microseconds.
func (s *Store) nextVersion() uint64 {
	version := uint64(max(time.Now().UnixMicro(), 1))
	for _, e := range *s.entries.Load() {
		version = max(version, e.Version+1)
	}
	return version
}

// put assigns a version to entries, and either applies them or returns them as a prepared change. The
// version is the one that the primary granted with l, or nextVersion if there was no grant.
func (s *Store) put(l *Lock, entries []Entry, prepares bool) (prepared Entry, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.branch() != l.branch {
		return Entry{}, errOtherBranch
	}
	next := maps.Clone(*s.entries.Load())
	before, version := sizeOf(next), cmp.Or(l.version, s.nextVersion())
	entries = slices.Clone(entries)
	for i := range entries {
		e := &entries[i]
		e.Version = min(version, maxVersion)
		if l.proposes {
			e.Version = proposedVersion
		}
		if next[e.Name].Version > e.Version {
			return Entry{}, errConcurrentChange
		}
		next[e.Name] = *e
	}
	if sizeOf(next) > max(MaxBytes, before) {
		return Entry{}, ErrFull
	}
	if prepares {
		prepared = prepare(entries)
		if next[preparedName].Version > prepared.Version {
			return Entry{}, ErrReservationLost
		}
		s.lastPrepared.Store(prepared.Version)
		s.mergeLocked(Change{Entries: []Entry{prepared}})
		return prepared, nil
	}
	s.noteProposals(entries)
	s.publish(next, Change{Entries: entries})
	return Entry{}, nil
}

func sizeOf(entries map[string]Entry) (bytes int) {
	const framing = 16
	for _, e := range entries {
		bytes += framing + len(e.Name) + len(e.Value)
	}
	return bytes
}

// Replicate waits until this host's entries are in force on all hosts that serve clients, and stored
// on their healthy disks. As with a write to a key, a faulty disk is no error, and Unsaved reports it.
// If no disk is left, Replicate fails with ErrNotStored.
func (s *Store) Replicate(ctx context.Context) error {
	if s.config.Replicate == nil {
		return s.SaveAlone()
	}
	return s.config.Replicate(ctx)
}

// SaveAlone does the work of Replicate on a host without a cluster.
func (s *Store) SaveAlone() error {
	if err := s.Save(); err != nil {
		return fmt.Errorf("%w: %w", ErrNotStored, err)
	}
	return nil
}

// IsSaved reports whether this host's file has the current entries whose names begin with prefix.
func (s *Store) IsSaved(prefix string) bool {
	onDisk := *s.onDisk.Load()
	for name, e := range *s.entries.Load() {
		if strings.HasPrefix(name, prefix) && onDisk[name].Version != e.Version {
			return false
		}
	}
	return true
}

// AwaitCurrent waits until this host has every change that has been acknowledged.
func (s *Store) AwaitCurrent(ctx context.Context) error {
	if s.config.Admit == nil {
		return nil
	}
	if err := s.config.Admit(ctx); err != nil {
		return nothingChanged(err)
	}
	return nil
}

// confirm writes the file, and waits until the other hosts have confirmed this host's entries.
func (s *Store) confirm(ctx context.Context, l *Lock) error {
	if err := s.Save(); err != nil {
		return fmt.Errorf("the change is in effect, but is not on this host's disk yet: %w", err)
	}
	if s.config.Confirm == nil || l.proposes {
		return nil
	}
	if err := s.config.Confirm(ctx); err != nil {
		return fmt.Errorf("the change is in effect on this host, but not all other hosts have confirmed it: %w", err)
	}
	return nil
}

// confirmLikeKeys waits until this host's entries are in force on the other hosts, and stored on the healthy disks.
func (s *Store) confirmLikeKeys(ctx context.Context, l *Lock) error {
	if l.proposes {
		return s.confirm(ctx, l)
	}
	switch err := s.Replicate(ctx); {
	case err == nil || !l.used:
		return err
	// The disks have failed only after they had stored the prepared change, which a restart applies.
	case errors.Is(err, ErrNotStored) && !l.isUnstored:
		return nil
	default:
		return fmt.Errorf("the change is in effect on this host, but the cluster has not confirmed it: %w", err)
	}
}

// Merge applies the entries from another host that are newer than this host's.
func (s *Store) Merge(c Change) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mergeLocked(c)
}

func (s *Store) mergeLocked(c Change) {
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
		if c.Missed {
			s.hasMissed.Store(true)
		}
	}
}

func (s *Store) publish(next map[string]Entry, c Change) {
	s.entries.Store(&next)
	for _, f := range s.watchers {
		(*f)(c)
	}
}

// Save writes the settings file, unless it is up to date.
func (s *Store) Save() error {
	s.saving <- struct{}{}
	defer func() { <-s.saving }()
	latest := s.entries.Load()
	if latest == s.saved || s.config.Save == nil {
		return nil
	}
	s.savingSince.Store(new(time.Now()))
	defer s.savingSince.Store(nil)
	if err := s.config.Save(encodeFile(s.entriesToSave())); err != nil {
		s.unsaved.Store(&err)
		return err
	}
	s.saved = latest
	s.onDisk.Store(latest)
	s.unsaved.Store(nil)
	return nil
}

// Unsaved returns why the settings file cannot be written, or "".
func (s *Store) Unsaved() string {
	if since := s.savingSince.Load(); since != nil && time.Since(*since) > ChangeTimeout {
		return "the disk does not respond"
	}
	if err := s.unsaved.Load(); err != nil {
		return (*err).Error()
	}
	return ""
}

// IsPersisted reports whether the store is persisted in a file.
func (s *Store) IsPersisted() bool { return s.config.Save != nil }

// Changes returns a channel that receives after a change, until stop is called.
func (s *Store) Changes() (_ <-chan struct{}, stop func()) {
	changed := make(chan struct{}, 1)
	return changed, s.Watch(func(Change) { sleep.Wake(changed) })
}

// ChangeTimeout bounds one attempt at a change, which waits for the disks of all hosts.
const ChangeTimeout = 10 * time.Second
