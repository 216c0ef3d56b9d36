// SPDX-License-Identifier: Apache-2.0

package tlsfiles

import (
	"slices"
	"sync"

	"lateral/internal/base/cache"
)

// A Reporter describes a set of TLS files without blocking. Implementations must be comparable.
type Reporter interface{ Status() cache.TLSStatus }

// A Registry lists the sets that a node uses. The zero value is empty. It is safe for concurrent use.
type Registry struct {
	mu        sync.Mutex
	reporters []Reporter
}

// Add includes r in the registry's status until remove is called.
func (g *Registry) Add(r Reporter) (remove func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.reporters = append(g.reporters, r)
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.reporters = slices.DeleteFunc(g.reporters, func(other Reporter) bool { return other == r })
	}
}

// Status returns the status of each set, in the order in which the sets were added.
func (g *Registry) Status() (list []cache.TLSStatus) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range g.reporters {
		list = append(list, r.Status())
	}
	return list
}
