// SPDX-License-Identifier: Apache-2.0

package resp

import "lateral/internal/redis/command"

// openVacantFor opens the selected database before a request that cannot run without it. SELECT
// does not open a database that has never been written; see keyspace.Session.SelectVacant. cmd is
// nil for an unknown command.
func (c *client) openVacantFor(cmd *command.Command) {
	ks := c.session
	// In a transaction or script, the commands after a SELECT run without passing through here.
	ks.SelectsVacant = cmd != nil && cmd.Has(command.Selects) && !c.tx.open
	if !ks.InVacant() || cmd == nil {
		return
	}
	needed := cmd.TouchesData() || cmd.Has(command.Queues|command.Script|command.MayReplicate)
	// Client-side caching registers each read with the key's region.
	if cmd.Has(command.Probe) || (cmd.OnlyLooksUp() && !c.track.on) {
		needed = !ks.MayReadVacant()
	}
	if needed {
		ks.OpenSelected()
	}
}
