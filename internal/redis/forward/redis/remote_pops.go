// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"iter"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// WokenPops yields the blocked pops of other hosts that a command may serve, because it may write one of their keys.
// cmd may be nil.
func WokenPops(s *keyspace.Session, cmd *command.Command, args [][]byte) iter.Seq[*replication.Request] {
	return func(yield func(*replication.Request) bool) {
		// A worker that blocks on the same queue adds no item.
		if cmd == nil || !s.HasRemotePops() || !cmd.Has(command.Write|command.Script) || cmd.Has(command.Blocking) {
			return
		}
		for arg := range cmd.Keys.In(args) {
			for _, pop := range s.RemotePops(s.Key(arg)) {
				if !yield(pop) {
					return
				}
			}
		}
	}
}
