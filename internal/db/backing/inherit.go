// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"slices"

	"lateral/cache"
	"lateral/internal/db/backing/shadow"
	"lateral/internal/storage/journal"
)

// The changes that the tier may lack go wherever the copy goes: into a snapshot, to a host that is refilled, and to the
// next process. Memory may have evicted their keys, so the records of the table do not suffice.

// Export follows the records of the table in a snapshot or a refill.
func (d *Database) Export(to journal.Output) error {
	to.Begin(d.c.DB.Dataset().Name)
	kept := d.unconfirmed.All() // first, since a takeover moves changes from there to the queue
	changes := slices.Concat(d.Unwritten(), kept)
	to.End()
	shadow.AppendBegin(to)
	for _, c := range changes {
		shadow.AppendChange(to, c)
		if err := to.Flush(); err != nil {
			return err
		}
	}
	return to.Flush()
}

// Import is given the value of each note of a refill.
func (d *Database) Import(note string) error {
	defer d.wantConfirmation()
	return d.refill.Read(note)
}

// Inherit takes over the changes that the files have had. No write may run meanwhile.
func (d *Database) Inherit(changes []cache.Change) {
	for _, c := range changes {
		d.unconfirmed.Inherit(c)
	}
	if len(changes) > 0 {
		d.wantConfirmation()
	}
}

// Succeed takes the place of a Database that reaches the same keys in another way. No write may run meanwhile.
func (d *Database) Succeed(old *Database) {
	d.Inherit(old.unconfirmed.All())
	d.Tier.Succeed(old.Tier)
}
