// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/db/localdb"
	"lateral/internal/regions/cached"
)

// A database has no digest and no tombstones, which the mesh needs in order to compare keys with another
// node. For three rare tasks, the database therefore lends its table to a cache region:
//
//   - A change of modes. The database refuses commands, and the cache region keeps the contents equal to
//     those of the nodes that serve the region with Mode=replicate. When the last of those nodes has left,
//     the database serves again, with every lock that they have granted.
//   - lateral verify, which only reads.
//   - The correction of stamps from a wrong clock, in a database without a primary.

// loanTimeout is how long a loan outlasts its last use. It is longer than a comparison of replicas takes.
const loanTimeout = 30 * time.Second

// A Loan holds the cache region that is using the table of a database, if there is one.
type Loan struct {
	// Borrow creates a cache region on the database's table.
	Borrow func() *cached.Region

	mu      sync.Mutex // held to change current
	current atomic.Pointer[cached.Region]
	usedAt  atomic.Int64 // in ms
}

// borrower returns the cache region, and creates it if necessary.
func (l *Loan) borrower(of *localdb.Database) *cached.Region {
	l.usedAt.Store(of.Set.Process.Now())
	if c := l.current.Load(); c != nil {
		return c
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current.Load() == nil {
		c := l.Borrow()
		if layer := c.Region.Merge(); layer != nil {
			of.DB.Lend(layer)
		}
		l.current.Store(c)
	}
	return l.current.Load()
}

// EndLoan discards the cache region that is using the database's table, if there is one.
func (r *Replica) EndLoan() {
	r.Loan.mu.Lock()
	defer r.Loan.mu.Unlock()
	r.Local.DB.Lend(nil)
	r.Loan.current.Store(nil)
}

// Settle purges the tombstones that are no longer needed, and ends an unused loan. Housekeeping calls it
// once a second.
func (r *Replica) Settle(now int64) {
	if r.Cache != nil || r.Local.OtherMode.Load() != nil {
		if c := cmp.Or(r.Cache, r.Loan.current.Load()); c != nil {
			c.Region.Merge().Settle()
			c.Compare()
		}
		return
	}
	r.Local.DB.PurgeTombstones(r.Local.Stable())
	if r.Loan.current.Load() != nil && now-r.Loan.usedAt.Load() > loanTimeout.Milliseconds() {
		r.EndLoan()
	}
}
