// SPDX-License-Identifier: Apache-2.0

package library

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/db/settingstore"
	"lateral/internal/redis/wire"
)

// The limits of all libraries together.
const (
	MaxBytes     = settingstore.MaxBytes / 2 // leaves half of the shared settings for users
	maxLibraries = 1000                      // each change indexes all libraries again
)

var errFull = wire.OverLimit("function libraries are limited to %d, with %d MiB in total; FUNCTION DELETE removes one", maxLibraries, MaxBytes>>20)

// A Set holds all libraries at one moment. It is immutable, and the zero value is empty.
type Set struct {
	libraries map[string]*Library
	functions map[string]*Function // by the name as registered, and by the name in lower case
	flushed   bool                 // the set results from an edit that has removed all libraries
}

// newSet indexes the functions of the libraries. Partitioned hosts may have loaded
// different libraries with the same function. Every host then uses the library that is newer.
func newSet(libraries map[string]*Library) *Set {
	s := &Set{libraries: libraries, functions: map[string]*Function{}}
	newestFirst := s.All()
	slices.SortStableFunc(newestFirst, func(a, b *Library) int { return cmp.Compare(b.version, a.version) })
	for _, lib := range newestFirst {
		for _, f := range lib.Functions {
			if s.Function(f.Name) == nil {
				s.functions[f.Name], s.functions[strings.ToLower(f.Name)] = f, f
			}
		}
	}
	return s
}

// Function returns the function with the given name, ignoring case, or nil.
func (s *Set) Function(name string) *Function {
	if f := s.functions[name]; f != nil || len(name) > MaxBytes {
		return f
	}
	return s.functions[strings.ToLower(name)]
}

// Library returns the library with the given name, or nil.
func (s *Set) Library(name string) *Library { return s.libraries[name] }

// All returns the libraries, sorted by name.
func (s *Set) All() []*Library {
	return slices.SortedFunc(maps.Values(s.libraries), func(a, b *Library) int { return cmp.Compare(a.Name, b.Name) })
}

// Sources returns the source of each library, sorted by the libraries' names.
func (s *Set) Sources() (sources []string) {
	for _, lib := range s.All() {
		sources = append(sources, lib.Source)
	}
	return sources
}

// Size returns the number of libraries and functions, and the bytes that count towards MaxBytes.
func (s *Set) Size() (libraries, functions, bytes int) {
	for _, lib := range s.libraries {
		functions, bytes = functions+len(lib.Functions), bytes+lib.size()
	}
	return len(s.libraries), functions, bytes
}

func (s *Set) cloneLibraries() map[string]*Library { return maps.Collect(maps.All(s.libraries)) }

// A Policy says what happens to the existing libraries when others are added.
type Policy uint8

// The policies. The first three are those of FUNCTION RESTORE.
const (
	Append   Policy = iota // all existing libraries stay
	Replace                // a library of the same name is replaced
	Flush                  // all existing libraries are removed
	Displace               // a library is replaced if it has the same name, or one of the same functions
)

// With returns the set with more libraries. It fails if a name would be used twice, or if the set
// would be too large.
func (s *Set) With(policy Policy, added ...*Library) (*Set, error) {
	next := newSet(s.remaining(policy, added))
	next.flushed = s.flushed || policy == Flush
	for _, lib := range added {
		if next.libraries[lib.Name] != nil {
			return nil, wire.Error(fmt.Sprintf("ERR Library %s already exists", lib.Name))
		}
		next.libraries[lib.Name] = lib
		for _, f := range lib.Functions {
			if next.Function(f.Name) != nil {
				return nil, wire.Error(fmt.Sprintf("ERR Function %.255s already exists", f.Name))
			}
			next.functions[strings.ToLower(f.Name)] = f
		}
	}
	if libraries, _, bytes := next.Size(); libraries > maxLibraries || bytes > MaxBytes {
		return nil, errFull
	}
	return next, nil
}

// remaining returns the existing libraries that the policy keeps.
func (s *Set) remaining(policy Policy, added []*Library) map[string]*Library {
	kept := s.cloneLibraries()
	switch policy {
	case Append:
		return kept
	case Flush:
		clear(kept)
	}
	for _, lib := range added {
		delete(kept, lib.Name)
		for _, f := range lib.Functions {
			if old := s.Function(f.Name); old != nil && policy == Displace {
				delete(kept, old.library)
			}
		}
	}
	return kept
}

// ErrNotFound is the reply to the deletion of an unknown library.
const ErrNotFound = wire.Error("ERR Library not found")

// Without returns the set without the named library.
func (s *Set) Without(name string) (*Set, error) {
	if s.libraries[name] == nil {
		return nil, ErrNotFound
	}
	kept := s.cloneLibraries()
	delete(kept, name)
	next := newSet(kept)
	next.flushed = s.flushed
	return next, nil
}

// An Edit computes the next set of libraries from the current set.
type Edit func(*Set) (*Set, error)
