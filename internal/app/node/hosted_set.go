// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/textfmt"
	"lateral/internal/db"
	"lateral/internal/db/backing"
	"lateral/internal/db/order"
	"lateral/internal/db/order/replica"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
)

// An orderedSet is this host's copy of all ordered regions. It is the order.Copy.
type orderedSet struct {
	owner    setOwner
	n        *process
	net      *netEndpoint   // nil on a node without ordered regions
	order    *order.Order   // likewise
	files    *persist.Store // nil unless an ordered region has Persist
	creating *sync.Mutex    // held while a region is created; taken under the gate

	newest       atomic.Int64 // ms of the newest stamp in the ordered regions
	restoresCopy atomic.Bool  // the files have a position in the log, and the view is not read yet
	copies       journal.Copies
	coverage     orderedCoverage
	forks        forks
}

// A setOwner has the regions of the node.
type setOwner interface {
	// databases returns the ordered regions that exist, and existing returns one of them, or nil.
	databases() []*orderedDB
	existing(name string) *orderedDB
	// database creates a region of the log if necessary. It returns nil if this node gives that another mode.
	database(name string) *orderedDB
	// checkShared fails unless a region of the log that is not ordered here gets its keys in another way.
	checkShared(name string) error
	// cleared precedes a refill, and refilled follows it.
	cleared()
	refilled()
	// redact returns the part of a key that a report may show.
	redact(key string) string
}

// An orderedDB is one ordered region. A region of another mode has one without an order, which never gets a tier.
type orderedDB struct {
	mirror               mirror
	set                  *orderedSet
	keys                 *journal.Dataset
	order                *order.Order
	db                   *db.DB
	hasDisks, hasRemotes bool                         // of the kind that cache regions have
	ownBacking           string                       // the name of a backing tier of the ccf that is not the cluster's
	files                journal.Sink                 // nil unless the region persists
	backing              atomic.Pointer[backedRegion] // nil without such a tier
	resumed              resumedWrite
	tierWatchers         []func() // guarded by creating
}

// A mirror connects an ordered region with what cache regions have: disks, remote caches, and peers that merge.
type mirror interface {
	Peek(now int64, key string) (cache.Element, bool)
	Generation(key string) uint64
	do(ctx context.Context, c cache.Command, await bool) (cache.Reply, error)
	// find asks the tiers for a key that memory lacks.
	find(ctx context.Context, key string, peers bool) (cache.Element, bool, error)
	// applyLogged applies changes from the primary's log.
	applyLogged(now int64, changes []replica.Change) error
	// holdsOnlyTheLog reports whether memory is a function of the log.
	holdsOnlyTheLog() bool
	// needsPrimary reports whether only the primary can answer for a key that memory lacks.
	needsPrimary() bool
	// isOnlyAck reports whether a write waits for no peer that merges, and for no remote cache.
	isOnlyAck() bool
	// bindBacking has misses and changes go to a backing tier, or with nil to none.
	bindBacking(name string, tier *backing.Database, evicts bool)
	// ownImage returns an image of memory and disks.
	ownImage() Image
	awaitDisks(patience time.Duration)
	exportDisks(to journal.Output) error
	// empty drops all keys, for a refill.
	empty()
}

// noteOrdered is given each element that enters an ordered region. Later stamps follow it, however far ahead it is.
func (c *orderedSet) noteOrdered(e *cache.Element) {
	stamp := cache.Stamp{Time: max(e.Stamp.Time, e.LifeTime())}
	ms, newest := stamp.UnixMilli(), &c.newest
	c.n.clock.Observe(ms, stamp)
	for was := newest.Load(); was < ms; was = newest.Load() {
		newest.CompareAndSwap(was, ms)
	}
}

// backlogPath is that of the end of the order's log, from a stop while another host is absent until the next start.
func (c *orderedSet) backlogPath() string { return filepath.Join(c.n.dataDir(), "backlog") }

func (c *orderedSet) saveBacklog() {
	if c.files == nil || !c.order.Lead.HasAbsent() {
		return
	}
	if err := vfs.WriteFile(c.n.fs, c.backlogPath(), c.order.WriteBacklog); err != nil {
		c.n.log.Warn("the end of the log is not kept, so an absent host will be refilled", "error", err)
	}
}

func (c *orderedSet) takeBacklog() string {
	backlog, err := vfs.ReadFile(c.n.fs, c.backlogPath())
	if err != nil {
		return ""
	}
	c.n.fs.Remove(c.backlogPath()) // one that stays is ignored after the next write
	return borrow.String(backlog)
}

// leaveOrder hands the ordered regions over. It fails if their data ends with this node although another wanted it.
func (c *orderedSet) leaveOrder() error {
	if c.order == nil || !c.order.HasViews() {
		return nil
	}
	lacking := c.order.Views.AwaitSuccessor(c.n.life, c.net.c.DrainTimeout)
	c.order.Views.Stop(c.n.life)
	keys := c.Keys()
	switch {
	case c.files != nil || c.net.c.Light || keys == 0 || c.n.life.Err() != nil:
	case lacking != "":
		return fmt.Errorf("%w: %s has not got its copy of the databases, with %d keys", cache.ErrNotReplicated, textfmt.Host(lacking), keys)
	case c.order.Acts():
		c.n.log.Warn("this is the last host with the databases: their keys in memory end with it; Persist=true or --persist would keep them", "elements", keys)
	}
	return nil
}
