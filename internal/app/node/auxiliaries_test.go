// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"lateral/internal/testutil/auxtest"
)

// The lateral auxiliary, which sends changes to peers, passes the conformance suite for cache.Auxiliary. A second
// node acts as its storage.
func TestLateralSuite(t *testing.T) {
	t.Parallel()
	auxtest.Run(t, func(t *testing.T) auxtest.Subject {
		t.Parallel() // each case waits a second of real time for its nodes
		c := newServices(t)
		const r = "jcs.region." + auxtest.Region
		lines := []string{r + "=LTCP", r + ".cacheattributes.MaxObjects=1000", "PutOnlyMode=false"}
		first := c.inside(1, lines...)
		c.own(2, lines...)
		c.wait(2)
		// Changes made before both nodes are ready arrive only by a region sync. The suite bypasses the first
		// node's region, so a sync would miss them.
		if err := errors.Join(first.WaitReady(t.Context()), c.nodes["2"].WaitReady(t.Context())); err != nil {
			t.Fatal(err)
		}
		return auxtest.Subject{Auxiliary: first.Auxiliary("LTCP"), Settle: func() {
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			if err := first.Barrier(ctx); err != nil {
				t.Fatal(err)
			}
		}}
	})
}
