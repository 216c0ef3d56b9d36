// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
)

// When slots move, Valkey itself copies their keys between masters. Lateral's hosts may not have
// those keys in memory. The watermarks (timestamps written after each batch) cannot reveal their
// loss until the move has finished. So if a master is replaced during a move, only Valkey can show
// whether the new master has the keys.
//
// A plain CLUSTER FAILOVER waits until the replica has everything, whereas FORCE and TAKEOVER do not. The Cluster looks
// the same after all three. The difference shows on the old master when it becomes a replica: Valkey allows it a partial
// sync only if the new master has its whole replication stream. After a partial sync, the old master reports its former
// replication ID as master_replid2. A full sync clears that field.

// maxRejoinWait is how long an old master may take to rejoin as a replica before a loss is reported.
const maxRejoinWait = 10 * time.Second

// A promotion identifies a Valkey master that was replaced by a failover while slots were moving,
// so that its successor may be missing keys. It is logged with the master's watermark until the
// outcome is known, so that the next Lateral primary can finish the check.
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

// wasPromotedSince reports whether a server has become master by a failover since the state in
// "last" was recorded. That includes the same process regaining its role after two failovers. It
// does not include another shard's master that has merely taken over the slot last.Slot.
func wasPromotedSince(master masters.Replication, last watermark) bool {
	if last.History == "" || master.History == last.History || master.PreviousHistory == "" {
		return false
	}
	return master.PreviousHistory == last.History || master.Run == last.Run
}

// checkMovedKeys checks whether a change of master may have lost the keys of a moving slot. "last"
// and "next" describe the master at the previous and the current check. If the previous master
// crashed during a move, it reports a loss. If a failover replaced that master during a move, it
// sets next.Promotion, so that the outcome is checked later.
func (w *writer) checkMovedKeys(ctx context.Context, last watermark, next *watermark, nodes masters.Nodes, master masters.Replication) error {
	if last.Share.Node == "" || nodes == "" {
		return nil
	}
	failed := last.Run != "" && next.Run != last.Run && nodes.IsOwnOrFailed(last.Share.Node)
	if !failed && !wasPromotedSince(master, last) {
		return nil
	}

	// A slot move may have begun since the last check, and a promoted replica may be unaware of it.
	// Ask all masters, since the master at the other end of the move still knows.
	moving := next.Moved != 0 || w.IsMovingSlotsWith(ctx, last.Share.Node, next.Share.Node)
	if !moving {
		return nil
	}

	switch {
	case failed:
		return w.reportMovedKeys(ctx, last.Addr+" has failed")
	// an earlier failover is still being checked, and only one can be tracked
	case next.Promotion != promotion{}:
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

// startPromotionCheck starts checking a Valkey failover for lost keys, unless the lane has already
// started that check. The failover may have been logged by an earlier primary.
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
	// Mark the failover as checked, and wake the lane so that examineMaster clears it.
	if ctx.Err() == nil {
		l.checkedPromotion.Store(&p)
		l.outdated = true
		sleep.Wake(l.wake)
	}
}

// awaitPartialSync reports whether the old master rejoins its shard by a partial sync within maxRejoinWait.
func (w *writer) awaitPartialSync(ctx context.Context, p promotion) bool {
	for began := time.Now(); ctx.Err() == nil; sleep.For(ctx, masters.RetryDelay(began)) {
		// Give up only if the layout was read from Valkey after the deadline. Until then, it may be
		// this host that is disconnected, and not the old master.
		lastAttempt := w.LookedUpAt().Sub(began) > maxRejoinWait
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
