// SPDX-License-Identifier: Apache-2.0

package engine

import (
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// An exact region is a database with these differences:
//
//   - Unless it has LocalReads, the primary runs and confirms every request, so that no reply depends
//     on a lease (replication.Request.Confirm).
//   - With Persist, its writes wait for the disks whatever appendfsync says.
//   - Its stamps serve as fencing tokens (journal/fence.go).
//   - It evicts nothing, and holds nothing that bypasses the log.
//   - Its hosts found a cluster more cautiously (membership/founding.go).

// WrittenMode returns the mode that users see. Mode reports an exact region as ordered.
func (r *Region) WrittenMode() coherence.Mode {
	if r.Exact {
		return coherence.Exact
	}
	return r.Mode()
}

// Confirms reports whether the primary must run and confirm every request, including reads.
func (r *Region) Confirms() bool { return r.Exact && !r.Settings.LocalReads }

func (r *Region) whyUpgrading() string {
	if why := r.Upgrading.Load(); why != nil {
		return *why
	}
	return ""
}

// whyExactFull reports which of its own limits an exact region has exceeded.
func (r *Region) whyExactFull() string {
	limit, table := "MaxObjects or MaxBytes", r.Keys.Table
	if own := table.Rule().Limit; own > 0 && table.Counted() > own {
		limit = "own maxmemory"
	}
	return "it has reached its " + limit + ", and an exact region never evicts"
}

// checkExactBounds refuses a new key that would exceed MaxObjects or MaxBytes. Redis commands do not
// use it, because a command with several keys must not fail halfway. They are refused once the region
// is over its bounds.
func (r *Region) checkExactBounds(c *cache.Command) error {
	if !r.Exact || !r.Keys.Table.WouldEvict(int64(len(c.Key)+len(c.Value.Bytes))) {
		return nil
	}
	if _, exists := r.Peek(r.Process.Now(), c.Key); exists {
		return nil
	}
	return fmt.Errorf("%w (MaxObjects, MaxBytes), and an exact region never evicts", cache.ErrFull)
}
