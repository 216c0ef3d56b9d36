// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// readBypassingCommandLock tries to answer a fast read without the command lock, while the lock is
// held for writes to other keys. If it returns false, it has written no reply.
func readBypassingCommandLock(c *client, cmd *command.Command, args [][]byte) (answered bool) {
	if !cmd.Has(command.Fast) || !cmd.Keys.Any() || len(args) > maxBatch || c.track.on {
		return false
	}
	ks := c.session
	bypass, possible := keyspace.BeginBypass(ks)
	if !possible || !allowsAll(bypass, cmd, args) {
		return false
	}
	from, hits, misses := len(c.out.B), ks.Hits, ks.Misses
	c.reading = firstRead
	c.runner.Run(cmd, &c.out, args)
	c.reading, c.out.Wanted = notReading, 0
	// Validate the result after the read: the keys must still be unaffected, and a multi-key read
	// must have seen a single point in time. Otherwise undo the reply and the statistics.
	twoInstants := cmd.UsesSeveralKeys(args) && ks.ExpiredSinceNow()
	if len(c.out.B) > from && !twoInstants && allowsAll(bypass, cmd, args) {
		return true
	}
	c.out.Truncate(from)
	ks.Hits, ks.Misses = hits, misses
	return false
}

func allowsAll(bypass keyspace.Bypass, cmd *command.Command, args [][]byte) bool {
	for key := range cmd.Keys.In(args) {
		if !bypass.Allows(key) {
			return false
		}
	}
	return true
}
