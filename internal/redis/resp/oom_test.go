// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"testing"

	"lateral/internal/redis/resp"
	"lateral/internal/testutil/clustertest"
)

const oom = "-OOM command not allowed when used memory > 'maxmemory'."

// At maxmemory, commands that add data fail with OOM, but reads, pops and moves still work, so that a queue can be
// drained. Database 0 is a replicated region, and database 2 is exact.
func TestCommandsAtTheMemoryLimit(t *testing.T) {
	t.Parallel()
	s := exactSite(t, 1, "0=R,2=X")
	for _, db := range []string{"0", "2"} {
		t.Run("database "+db, func(t *testing.T) {
			c, queued := s.client(0, db), s.client(0, db)
			s.nodes[0].SetMaxMemory(0)
			clustertest.Dialogue(c, "RPUSH q a b c d e -> #5", "SADD s m -> #1", "SET k v -> OK")
			clustertest.Dialogue(queued, "MULTI -> OK", "SET late v -> QUEUED")
			s.nodes[0].SetMaxMemory(1)
			clustertest.Dialogue(c,
				"SET n v -> "+oom,
				"RPUSH q f -> "+oom,
				"INCR n -> "+oom,
				"GET k -> v",
				"LPOP q -> a",
				"LMOVE q working LEFT RIGHT -> b",
				"SMOVE s t m -> #1",
				"RENAME k renamed -> OK",
				"DEL renamed -> #1",
				"EVAL return_redis.call('set','n','v') 0 -> -OOM",
				"EVAL return_redis.call('set','lock',redis.call('lpop','q')) 0 -> OK",
				"GET lock -> c",
			)
			clustertest.Dialogue(c, "MULTI -> OK", "SET n v -> "+oom, "EXEC -> -EXECABORT")
			clustertest.Dialogue(c, "MULTI -> OK", "LPOP q -> QUEUED", "EXEC -> [d]")
			clustertest.Dialogue(queued, "EXEC -> -EXECABORT Transaction discarded because of: OOM", "EXISTS late n -> #0")
		})
	}
}

func TestMovesInAFullExactRegion(t *testing.T) {
	t.Parallel()
	c := exactSite(t, 1, "0=R,2=Small").client(0, "2")
	clustertest.Dialogue(c,
		"RPUSH q a b c -> #3",
		"SET k v -> OK",
		"SET last v -> OK", // as with maxmemory, the command that crosses the limit succeeds
		"SET third v -> -OOM",
		"RENAME k renamed -> OK",
		"LMOVE q working LEFT RIGHT -> a",
		"EVAL return_redis.call('set','lock',redis.call('lpop','q')) 0 -> OK",
		"SET third v -> -OOM",
	)
}

func TestOutOfMemoryAmongKeysWithoutTTL(t *testing.T) {
	inTime(t, func(*resp.Config) {}, func(t *testing.T, h *hall) {
		c := h.connect()
		const maxObjects = 100
		for i := range maxObjects {
			c.Expect("OK", "SET", fmt.Sprint("job", i), "v")
		}
		clustertest.Dialogue(c, "SET page v EX 60 -> -OOM", "DEL job0 -> #1", "SET page v EX 60 -> OK", "SET other v EX 60 -> OK", "EXISTS page job1 -> #1")
	})
}
