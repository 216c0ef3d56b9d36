// SPDX-License-Identifier: Apache-2.0

package library

import (
	"strings"
	"sync/atomic"
	"time"

	"lateral/internal/db/settingstore"
)

const entryPrefix = "function/"

// A Registry holds the libraries that are in force on one host. It is safe for concurrent use.
type Registry struct {
	// SlowCall is the call that is running on this host, once it has become slow. Otherwise it is nil.
	SlowCall atomic.Pointer[Call]

	store      *settingstore.Store
	checkHosts func() error
	current    atomic.Pointer[Set]
	// replicated is the latest set that this process knows to have reached all hosts.
	replicated atomic.Pointer[Set]
}

// A Call describes a running function for FUNCTION STATS.
type Call struct {
	Function string
	Request  [][]byte
	Began    time.Time
}

// NewRegistry returns a Registry that follows the shared settings. checkHosts
// returns an error if some host could not run a new library.
func NewRegistry(store *settingstore.Store, checkHosts func() error) *Registry {
	r := &Registry{store: store, checkHosts: checkHosts}
	r.current.Store(new(Set))
	store.Watch(r.follow)
	return r
}

// SourcesIn returns the sources of the libraries among the entries of a settings file.
func SourcesIn(entries []settingstore.Entry) []string {
	return NewRegistry(settingstore.New(settingstore.Config{Entries: entries}), nil).Current().Sources()
}

// Current returns the libraries in force. It takes no lock. A nil Registry has no libraries.
func (r *Registry) Current() *Set {
	if r == nil {
		return new(Set)
	}
	return r.current.Load()
}

// CheckHosts returns an error if some host could not run a new library.
func (r *Registry) CheckHosts() error { return r.checkHosts() }

func (r *Registry) follow(change settingstore.Change) {
	var next map[string]*Library
	for _, e := range change.Entries {
		name, isLibrary := strings.CutPrefix(e.Name, entryPrefix)
		if !isLibrary {
			continue
		}
		if next == nil {
			next = r.Current().cloneLibraries()
		}
		// Decode even unchanged code, because every load resets the library's variables.
		delete(next, name)
		if lib := decode(name, e.Value); lib != nil && !e.Unset {
			lib.version, next[name] = e.Version, lib
		}
	}
	if next != nil {
		r.current.Store(newSet(next))
	}
}
