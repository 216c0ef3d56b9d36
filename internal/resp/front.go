// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/exact"
	"lateral/internal/netconn"
)

// A Front serves RESP clients. Run must be running.
type Front struct {
	c        Config
	keyspace atomic.Pointer[keyspace]
	opening  sync.Mutex // held to replace keyspace and to start watching regions
	table    table
	category map[string]string // of commands, in ACLs
	prefixes []prefix          // longest first
	hasExact bool              // a mapped region is exact
	executor *executor         // whose private Front this is, or nil

	// gate is held by every command that touches data: shared, or exclusively by one that is
	// atomic over several keys. Lock order: a client's mu, gate, the region's locks, the lock
	// of tracked keys or subscribers, a client's push queue.
	gate sync.RWMutex

	served  sync.WaitGroup  // the goroutines of clients that no loop has served
	stopped context.Context // ends when no more requests are to be read
	stop    context.CancelCauseFunc
	overdue atomic.Bool // the stop began batchTime ago: no more requests are carried out

	started time.Time
	second  atomic.Int64 // since the start; saves reading the clock for each command

	mu              sync.Mutex // guards the fields below; always taken last
	clients         map[uint64]*client
	unauthenticated netconn.Set[*client]
	lastID          uint64

	paused        atomic.Pointer[pause] // nil: no pause
	subs          subscribers
	scripts       scripts
	options       options
	tracking      tracking
	watchers      regionWatchers
	waiters       waiters
	loops         loops
	count         counts
	unread        atomic.Int64                     // bytes pending for all clients together
	reset         atomic.Pointer[cache.RespStatus] // at the last CONFIG RESETSTAT
	unmapped      unmapped
	foreignLogged atomic.Int64 // when, in ns since 1970
	loadingLogged atomic.Int64 // the same
	nonce         uint64       // distinguishes this listener from others of the node

	failed func(text string) // count.failed, bound once for all clients
}

// region is a region with the state that the listener keeps for it.
type region struct {
	Region
	exact      *exact.Region // nil in other modes
	mapping    []byte        // of an exact region, for its leader; see encodeMapping
	memory     *Memory       // may be nil
	followed   sync.Once     // see followWrites
	wasLoaded  atomic.Bool   // it may have answered since client caches were last cleared for it
	queue      atomic.Bool   // it is exact, and a client of this node has sent it a blocking pop
	number     int
	acks, asks bool
	waits      bool
	own        *cache.Attributes
	kept       *cache.Attributes // the region's own attributes, for a write that keeps the lifetime, see keepLife
	traced     bool              // removed fields must leave a tombstone: values are replicated
	full       bool              // it has been logged that the region evicts; used by tend only
}

// Probe returns unless commands hang on the gate. A script holds it for Config.ScriptTime at most.
func (f *Front) Probe() {
	f.gate.RLock()
	defer f.gate.RUnlock()
}

// all returns the clients, in no order.
func (f *Front) all() []*client {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := make([]*client, 0, len(f.clients))
	for _, c := range f.clients {
		out = append(out, c)
	}
	return out
}

func (f *Front) client(id uint64) *client {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.clients[id]
}
