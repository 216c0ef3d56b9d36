// SPDX-License-Identifier: Apache-2.0

package command_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"lateral/internal/base/borrow"
	"lateral/internal/testutil/resptest"
)

// Frequent commands must not allocate on an existing key. This catches callbacks and Values that escape to the
// heap.
func TestFrequentCommandsDoNotAllocate(t *testing.T) {
	if borrow.Checked {
		t.Skip("this build copies what it lends")
	}
	// The clock must stand still. Otherwise the fields' deadlines give their index a random shape, and in a few
	// shapes HEXPIRE splits a leaf.
	synctest.Test(t, expectNoAllocations)
}

func expectNoAllocations(t *testing.T) {
	c := newClient(t, "Local", true)
	for i := range 500 {
		for _, request := range []string{"HSET h f%d 1", "SADD s m%d", "ZADD z 1 m%d", "RPUSH l %d", "PFADD p %d", "GEOADD g 1 2 m%d",
			"HSETEX e EX 100 FIELDS 1 f%d 1"} {
			c.Do(resptest.Words(fmt.Sprintf(request, i)))
		}
	}
	for _, request := range []string{
		"SET k value", "GET k", "GET absent", "MGET k absent", "MSET k value j value", "EXISTS k", "STRLEN k", "TTL k", "TYPE k",
		"SET t value EX 100", "SETEX t 100 value", "INCR n", "DECRBY n 1", "SETBIT bits 9 1", "SETRANGE bits 0 ab",
		"HGET h f1", "HEXISTS h f1", "HLEN h", "SISMEMBER s m1", "SADD s m1", "SREM s absent", "ZSCORE z m1", "ZCARD z", "LLEN l",
		"SET k value IFEQ value", "PFADD p 1", "PFCOUNT p", "GEOADD g 1 2 m1", "GEOPOS g m1", "GEODIST g m1 m2", "MSETEX 2 t value u value EX 100",
		"HSETEX e EX 100 FIELDS 1 f1 2", "HEXPIRE e 100 FIELDS 1 f1", "HTTL e FIELDS 1 f1", "HGET e f1",
		"EVAL return(1) 0",
	} {
		args := resptest.Words(request)
		cmd := c.Table.LookupValid(args)
		allocations := testing.AllocsPerRun(100, func() {
			c.Out.Truncate(0)
			c.Run(cmd, &c.Out, args)
		})
		if allocations > 0 || c.Out.B[0] == '-' {
			t.Errorf("%s: %v allocations, reply %q; want 0 and no error", request, allocations, c.Out.B)
		}
	}
}
