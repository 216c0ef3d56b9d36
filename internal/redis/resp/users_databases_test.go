// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"slices"
	"testing"

	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

func TestDatabaseRulesApplyOnEveryPath(t *testing.T) {
	const denied = "-NOPERM No permissions to access database"
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		admin := c.Client(2)
		for _, host := range c.Running() {
			admin.Run("ACL SETUSER shop reset on nopass ~* +@all db=1 (db=2 ~* +select +get)")
			conn := c.Client(host)
			conn.Run("AUTH shop x")
			expectReplyStart(conn, denied, "GET", "k")
			conn.Run("MULTI", "SELECT 1", "SET k v", "EXEC")
			expectReplyStart(conn, denied, "SELECT", "0")
			expectReplyStart(conn, "-ERR ACL failure", "EVAL", "redis.call('set', 'k', 1) redis.call('select', 0)", "0")
			expectReplyStart(conn, "-ERR ACL failure", "EVAL", "redis.call('select', 2) redis.call('set', 'k', 1)", "0")
			conn.Run("MULTI", "SELECT 2", "SELECT -1")
			expectReplyStart(conn, "-NOPERM", "SET", "k", "v")
			conn.Run("DISCARD")

			// A changed ACL rule also applies to a client that is already blocked, and to the last
			// command of a long transaction that is already queued.
			blocked := c.Client(host)
			blocked.Run("AUTH shop x", "SELECT 1")
			blocked.Send("BLPOP", "none", "0")
			conn.Try(slices.Concat([]string{"MULTI"}, slices.Repeat([]string{"PING"}, 1100), []string{"DEL k"})...)
			clustertest.Settle()
			admin.Run("ACL SETUSER shop db=3 clearselectors")
			expectReplyStart(conn, "-EXECABORT", "EXEC")
			if got := blocked.Receive(); got != denied {
				t.Errorf("BLPOP on host %d = %s, want %s", host, got, denied)
			}
		}
	})
}
