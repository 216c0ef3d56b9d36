// SPDX-License-Identifier: Apache-2.0

package keyspace_test

import (
	"context"
	"fmt"
	"testing"

	"lateral/internal/redis/keyspace"
	"lateral/internal/testutil/resptest"
)

// block runs a command that has to wait, as a connection does, and returns its read.
func block(t *testing.T, k *keyspace.Keyspace, request string) *keyspace.Waiter {
	t.Helper()
	c, args := resptest.NewClient(k), resptest.Words(request)
	c.Run(c.Table.LookupValid(args), &c.Out, args)
	w := c.Session.TakeWaiter()
	if w == nil {
		t.Fatalf("%s = %q, want it to block", request, c.Out.B)
	}
	return w
}

// Neither a new worker nor a job may cause work for each of the workers that are already blocked.
func TestBlockedReadsCostLinearTime(t *testing.T) {
	const workers = 300
	for _, test := range []struct{ read, write string }{
		{"BRPOP high q low 1%d", "LPUSH q job"},
		{"XREADGROUP GROUP g c%d COUNT 1 BLOCK 0 STREAMS s >", "XADD s * f job"},
		{"XREADGROUP GROUP g c%d COUNT 1 CLAIM 3600000 BLOCK 0 STREAMS s >", "XADD s * f job"},
		{"XREAD COUNT 1%d BLOCK 0 STREAMS s 99999999999999", "XADD s * f job"},
	} {
		k, lookups := newKeyspaceOf(t, "Local", true)
		writer := resptest.NewClient(k)
		do(writer, "XGROUP CREATE s g $ MKSTREAM")
		for i := range workers {
			block(t, k, fmt.Sprintf(test.read, i))
			writer.Session.ServeWaiters()
		}
		for range workers {
			do(writer, test.write)
			writer.Session.ServeWaiters()
		}
		if most := 20 * workers; *lookups < workers || *lookups > most {
			t.Errorf("%d workers in %q looked up %d keys, want %d to %d", workers, test.read, *lookups, workers, most)
		}
	}
}

// Reads that wait for different things on one key are each served, and a withdrawn read leaves no gap.
func TestBlockedReadsOfSeveralGroups(t *testing.T) {
	k, _ := newKeyspaceOf(t, "Local", true)
	writer := resptest.NewClient(k)
	do(writer, "XGROUP CREATE s a $ MKSTREAM")
	do(writer, "XGROUP CREATE s b $")
	reads := []struct {
		request string
		served  bool
	}{
		{"XREADGROUP GROUP a withdrawn BLOCK 0 STREAMS s >", false},
		{"XREAD BLOCK 0 STREAMS s 5", false},
		{"XREADGROUP GROUP a first BLOCK 0 STREAMS s >", true},
		{"XREADGROUP GROUP a second BLOCK 0 STREAMS s >", false},
		{"XREAD BLOCK 0 STREAMS s s 5 5", false},
		{"XREADGROUP GROUP b first BLOCK 0 STREAMS s >", true},
		{"XREAD BLOCK 0 STREAMS s 0", true},
		{"XREAD BLOCK 0 STREAMS s $", true},
	}
	var waiters []*keyspace.Waiter
	for _, read := range reads {
		waiters = append(waiters, block(t, k, read.request))
	}
	waiters[0].Cancel()
	do(writer, "XADD s 1 f job")
	writer.Session.ServeWaiters()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for i, read := range reads[1:] {
		if served := waiters[1+i].Wait(ctx); served != read.served {
			t.Errorf("%s: served = %t, want %t", read.request, served, read.served)
		}
	}
}
