// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	// lookupTimeout allows for the default of resolv.conf, which waits 5 seconds for each dead name server, and does so
	// for each search domain.
	lookupTimeout = time.Minute
	// lookupGrace is how long a new connection waits for a lookup if the name has been resolved before.
	lookupGrace = 100 * time.Millisecond
)

// A resolver looks up names in the background, and keeps the last good addresses of each name.
type resolver struct {
	lookUp func(ctx context.Context, name string) ([]netip.Addr, error)

	mu    sync.Mutex
	names map[string]*resolvedName
}

// A resolvedName is what a resolver knows about one name. resolver.mu guards its fields.
type resolvedName struct {
	addresses []netip.Addr  // the last good result
	err       error         // the error of the last lookup
	pending   chan struct{} // closed when the lookup in progress ends; nil if there is none
}

// systemResolver is shared by all stores, because the test of a new URL opens many stores in a row.
var systemResolver = &resolver{lookUp: func(ctx context.Context, name string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
}}

// resolve starts a lookup unless one is in progress, and returns the newest addresses that it can get in time.
func (r *resolver) resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if address, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{address}, nil
	}
	name, finished, isKnown := r.refresh(host)
	var grace <-chan time.Time
	if isKnown {
		grace = time.After(lookupGrace)
	}
	select {
	case <-finished:
	case <-grace:
	case <-ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case len(name.addresses) > 0:
		return name.addresses, nil
	case name.err != nil:
		return nil, name.err
	}
	return nil, errNoLookup(host)
}

func errNoLookup(host string) error {
	return fmt.Errorf("the name servers have not answered the lookup of %s", host)
}

func (r *resolver) refresh(host string) (name *resolvedName, finished <-chan struct{}, isKnown bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.names == nil {
		r.names = map[string]*resolvedName{}
	}
	if r.names[host] == nil {
		r.names[host] = new(resolvedName)
	}
	name = r.names[host]
	if name.pending == nil {
		name.pending = make(chan struct{})
		go r.runLookup(host, name)
	}
	return name, name.pending, len(name.addresses) > 0
}

func (r *resolver) runLookup(host string, name *resolvedName) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	addresses, err := r.lookUp(ctx, host)
	r.mu.Lock()
	defer r.mu.Unlock()
	if name.err = err; err == nil {
		name.addresses = addresses
	}
	close(name.pending)
	name.pending = nil
}

// recheck returns the error of the last lookup of a name. After an error it starts another lookup, so that a repair is
// noticed soon.
func (r *resolver) recheck(host string) (err error) {
	r.mu.Lock()
	if name := r.names[host]; name != nil {
		err = name.err
	}
	r.mu.Unlock()
	if err != nil {
		r.refresh(host)
	}
	return err
}

// isResolving reports whether the first lookup of a name is still in progress.
func (r *resolver) isResolving(host string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := r.names[host]
	return name != nil && name.pending != nil && len(name.addresses) == 0
}
