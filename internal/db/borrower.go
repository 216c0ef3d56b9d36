// SPDX-License-Identifier: Apache-2.0

package db

import "lateral/internal/base/cache"

// A Borrower keeps a digest of the table's versions, so that the mesh can compare the table with other nodes.
// merge.Layer implements it. Its methods are called under the table's locks.
type Borrower interface {
	ReplaceInDigest(key string, before, after cache.Stamp)
	ResetDigest()
}

// Lend reports all later changes to b. If b is nil, it stops reporting them.
func (d *DB) Lend(b Borrower) {
	if b == nil {
		d.borrower.Store(nil)
	} else {
		d.borrower.Store(&b)
	}
}

// cleared is called when the table has been emptied, under the table's locks.
func (d *DB) cleared() {
	if b := d.borrower.Load(); b != nil {
		(*b).ResetDigest()
	}
}
