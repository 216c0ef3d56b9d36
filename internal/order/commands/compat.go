// SPDX-License-Identifier: Apache-2.0

package commands

import (
	"context"

	"lateral/cache"
	"lateral/internal/order"
)

// compatAcquire makes this member the primary for a write that a host of c582e3b would not carry out as it must: it
// decodes no conditions but Seen, and waits for no remote tier. The term is nil if the write is to be forwarded.
func compatAcquire(ctx context.Context, o *order.Order, r Region, c *cache.Command) (*order.Term, error) {
	bound := c.SeenAttr != nil || c.SeenGeneration != 0 || !c.Stamp.IsZero() || r.Awaits()
	if !bound {
		return nil, nil
	}
	return o.AcquireWithoutViews(ctx)
}
