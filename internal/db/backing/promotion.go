// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
)

// When slots move, Valkey copies their keys between masters without the writer. The hosts may not
// have those keys in memory, and no watermark covers them until the move has finished. If a master
// is replaced during a move, only Valkey can show whether the new master has the keys.
//
// A plain CLUSTER FAILOVER waits until the replica has everything, whereas FORCE and TAKEOVER do not. The Cluster looks
// the same after all three. The difference shows on the old master when it becomes a replica: Valkey allows it a partial
// sync only if the new master has its whole replication stream. After a partial sync, the old master reports its former
// replication ID as master_replid2. A full sync clears that field.

// maxRejoinWait is how long an old master may take to rejoin as a replica before a loss is reported.
const maxRejoinWait = 10 * time.Second

// A promotion identifies a master that was replaced while slots were moving, and whose successor may lack keys. It stays in
// the watermark until that is decided, so that the next primary can finish the check.
type promotion struct {
	Addr    string `json:"addr"`
	Run     string `json:"run"`     // run_id of the old master
	History string `json:"history"` // its master_replid before the failover
}

// outcome reports whether the new master received the old master's whole replication stream, given
// the old master's current state. decided is false until the old master has synced with its
// successor or restarted.
func (p promotion) outcome(old masters.Replication) (complete, decided bool) {
	if old.Run == p.Run && old.History == p.History {
		return false, false
	}
	return old.Run == p.Run && !old.IsMaster && old.PreviousHistory == p.History, true
}

// wasPromotedSince reports whether master was promoted by a failover after the given watermark was
// recorded. That includes the same process regaining its role after two failovers. It does not
// include another shard's master to which the watermark's slot has moved.
func wasPromotedSince(master masters.Replication, last watermark) bool {
	if last.History == "" || master.History == last.History || master.PreviousHistory == "" {
		return false
	}
	return master.PreviousHistory == last.History || master.Run == last.Run
}

// checkMovedKeys compares the master that a lane has just examined with the previous one. If that master has failed while
// slots were moving, it reports a loss. If it was replaced by a failover, it records a promotion in next.
func (w *writer) checkMovedKeys(ctx context.Context, last watermark, next *watermark, nodes masters.Nodes, master masters.Replication) error {
	if last.Share.Node == "" || nodes == "" {
		return nil
	}
	failed := last.Run != "" && next.Run != last.Run && nodes.IsOwnOrFailed(last.Share.Node)
	if !failed && !wasPromotedSince(master, last) {
		return nil
	}

	// A move may have begun since the last examination, and a promoted replica may be unaware of
	// it. Ask all masters, since the master at the other end of the move still knows.
	moving := next.Moved != 0 || w.IsMovingSlotsWith(ctx, last.Share.Node, next.Share.Node)
	if !moving {
		return nil
	}

	switch {
	case failed:
		return w.reportMovedKeys(ctx, last.Addr+" has failed")
	case next.Promotion != promotion{}: // the earlier failover is still undecided, and a watermark holds only one
		return w.reportMovedKeys(ctx, last.Addr+" was replaced right after another failover")
	}
	next.Promotion = promotion{last.Addr, last.Run, last.History}
	return nil
}

func (w *writer) reportMovedKeys(ctx context.Context, event string) error {
	if err := w.tier.c.ReportLoss(ctx, event+" while slots were moving, and Valkey may lack their keys"); err != nil {
		return err
	}
	w.repair()
	return nil
}

// startPromotionCheck runs checkPromotion once for each promotion of a lane, including one that came with the log.
func (w *writer) startPromotionCheck(ctx context.Context, l *lane, p promotion) {
	if p != l.startedPromotion {
		l.startedPromotion = p
		w.tasks.Go(func() { w.checkPromotion(ctx, l, p) })
	}
}

// checkPromotion reports a loss unless the old master shows that its successor has all of its keys. It has its own goroutine,
// because the old master may not answer, and the lane's writes must not wait for that.
func (w *writer) checkPromotion(ctx context.Context, l *lane, p promotion) {
	if !w.awaitPartialSync(ctx, p) {
		for began := time.Now(); ctx.Err() == nil; sleep.For(ctx, masters.RetryDelay(began)) {
			if w.reportMovedKeys(ctx, p.Addr+" was replaced by a forced or unconfirmed failover") == nil {
				break
			}
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil { // the lane's next examination removes the promotion from the watermark
		l.checkedPromotion.Store(&p)
		l.outdated = true
		sleep.Wake(l.wake)
	}
}

// awaitPartialSync reports whether the old master rejoins its shard by a partial sync within maxRejoinWait.
func (w *writer) awaitPartialSync(ctx context.Context, p promotion) bool {
	for began := time.Now(); ctx.Err() == nil; sleep.For(ctx, masters.RetryDelay(began)) {
		// Give up only after a successful lookup, since this host may be the one that is disconnected.
		lastAttempt := w.ConfirmedAt().Sub(began) > maxRejoinWait
		if old, known := w.Info(ctx, p.Addr).Replication(); known {
			if complete, decided := p.outcome(old); decided {
				return complete
			}
		}
		if lastAttempt {
			break
		}
	}
	return false
}
