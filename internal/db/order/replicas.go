// SPDX-License-Identifier: Apache-2.0

package order

import (
	"context"
	"fmt"
	"math"

	"lateral/cache"
)

// With a minimum of replicas a write is checked twice: before it runs, and after its commit, which may have gone
// on without a copy.

// ErrNoReplicas refuses a write, which has had no effect.
var ErrNoReplicas = fmt.Errorf("%w: fewer hosts are current than min-replicas-to-write demands", cache.ErrNoMajority)

var errReplicasLost = fmt.Errorf("%w: fewer hosts have it than min-replicas-to-write demands", cache.ErrInDoubt)

// SetMinReplicas sets the least number of Replicas for the writes that begin or run on this member.
func (o *Order) SetMinReplicas(n int) { o.minReplicas.Store(int64(n)) }

// MinReplicas returns that number.
func (o *Order) MinReplicas() int { return int(o.minReplicas.Load()) }

// LacksReplicas reports whether a write is to be refused.
func (o *Order) LacksReplicas() bool {
	least := o.MinReplicas()
	return least > 0 && o.Replicas() < least
}

// ConfirmReplicas follows the commit of a write. After an error it must not be answered.
func (o *Order) ConfirmReplicas() error {
	if o.LacksReplicas() {
		return errReplicasLost
	}
	return nil
}

// AwaitWrites returns when all current copies have the writes that have run on this member.
func (o *Order) AwaitWrites(ctx context.Context) error {
	ticket := o.UncommittedAny()
	switch {
	case ticket == 0 || !o.leading.Load(): // a forwarded write returns only then
		return nil
	case ctx.Err() != nil: // as within a transaction
		return context.Cause(ctx)
	}
	return o.AwaitRead(ctx, ticket)
}

// AwaitReplicas waits until so many Replicas have those writes, or ctx ends, and returns how many are known to.
func (o *Order) AwaitReplicas(ctx context.Context, want int) int {
	if err := o.AwaitWrites(ctx); err != nil {
		return 0
	}
	if o.Replicas() < want {
		o.awaitView(ctx, math.MaxInt64, func() bool { return o.Replicas() >= want })
	}
	return o.Replicas()
}
