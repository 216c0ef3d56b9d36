// SPDX-License-Identifier: Apache-2.0

// Package fake has a minimal region for the tests of package mesh and of its protocols.
package fake

import (
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/converge"
)

// A Region is a minimal mesh.Region backed by a map. A replicated Region maintains a digest, and
// ignores a write that is not newer than the element it already holds.
type Region struct {
	name   string
	digest *converge.Digest
	attr   cache.Attributes

	sync.Mutex // guards the fields below
	Held       map[string]cache.Element
	applied    []string
	// the entries of applied that came from a peer's change log, not from a sync
	fromLog []string
	// Gaps counts the calls of Gap, each of which clears the region.
	Gaps   int
	Warmed []string
}

func NewRegion(name string, replicated bool) *Region {
	s := &Region{name: name, Held: map[string]cache.Element{}, attr: cache.DefaultAttributes}
	if replicated {
		s.digest = converge.New(1)
	}
	return s
}

func (s *Region) Name() string { return s.name }

func (s *Region) Attributes() *cache.Attributes { return &s.attr }

func (s *Region) Digest() *converge.Digest { return s.digest }

func (s *Region) Mode() coherence.Mode {
	if s.digest == nil {
		return coherence.Invalidate
	}
	return coherence.Replicate
}

func (s *Region) Known(_ int64, key string) cache.Known {
	s.Lock()
	defer s.Unlock()
	e, ok := s.Held[key]
	k := cache.Known{State: cache.KnownLive, Stamp: e.Stamp}
	if !ok {
		k.State = cache.KnownAbsent
	}
	return k
}

func (s *Region) Size() int {
	s.Lock()
	defer s.Unlock()
	return len(s.Held)
}

func (s *Region) Gap() int {
	s.Lock()
	defer s.Unlock()
	s.Gaps++
	n := len(s.Held)
	s.Held = map[string]cache.Element{}
	return n
}

func (s *Region) Apply(_ int64, c cache.Command) (cache.Reply, error) {
	s.Lock()
	defer s.Unlock()
	op := c.Op.String() + " " + c.Key
	s.applied = append(s.applied, op)
	if c.Origin == cache.FromLateral {
		s.fromLog = append(s.fromLog, op)
	}
	e := cache.Element{Key: c.Key, Value: c.Value, Attr: c.Attr, Stamp: c.Stamp, Accessed: c.Accessed}
	if c.Op == cache.Remove {
		e.State = cache.Tombstone
	}
	s.KeepLocked(e)
	return cache.Reply{}, nil
}

func (s *Region) KeepLocked(e cache.Element) {
	old, ok := s.Held[e.Key]
	switch {
	case s.digest == nil && e.State == cache.Tombstone:
		delete(s.Held, e.Key)
		return
	case s.digest != nil && ok && e.Stamp.Compare(old.Stamp) <= 0:
		return
	case s.digest != nil && ok:
		s.digest.Remove(e.Key, old.Stamp)
	}
	if s.digest != nil {
		s.digest.Add(e.Key, e.Stamp)
	}
	s.Held[e.Key] = e
}

func (s *Region) Get(_ int64, key string) (cache.Element, bool) {
	s.Lock()
	defer s.Unlock()
	e, ok := s.Held[key]
	return e, ok && e.State == cache.Live
}

func (s *Region) Each(yield func(cache.Element) bool) {
	s.Lock()
	defer s.Unlock()
	for _, e := range s.Held {
		if !yield(e) {
			return
		}
	}
}

func (s *Region) Lookup(key string) (cache.Element, bool) {
	s.Lock()
	defer s.Unlock()
	e, ok := s.Held[key]
	return e, ok
}

func (s *Region) Shared(key string) (cache.Element, bool) { return s.Lookup(key) }

func (s *Region) Warm(keys []string) {
	s.Lock()
	defer s.Unlock()
	if len(keys) > 1 { // region.Region also ignores a single key
		s.Warmed = append(s.Warmed, keys...)
	}
}

func (s *Region) Ops() []string {
	s.Lock()
	defer s.Unlock()
	return slices.Clone(s.applied)
}

func (s *Region) OpsFromLog() []string {
	s.Lock()
	defer s.Unlock()
	return slices.Clone(s.fromLog)
}

// Empty reports whether the region's digest is empty. It is valid only for a replicated Region.
func (s *Region) Empty() bool { return s.digest.Root().IsZero() }
