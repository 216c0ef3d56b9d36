// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/masters"
)

// A watermark is a timestamp that shows which batches of writes a Valkey master has. In Valkey it
// is a hash that gets a new field after each batch. An RDB snapshot, a replica or an append-only
// file that has the field therefore has the batch too.
//
// The name of a field is a version time, and its value is the name of the previous field. A field
// is valid only if that predecessor is present. So if the master loses fields 2 and 3, a field 4
// that arrives afterwards is invalid, and cannot hide the loss.
type watermark struct {
	Slot int    `json:"slot"`
	Time uint64 `json:"time"`

	Addr    string `json:"addr,omitempty"`    // the master's address; Run, History and Evicted describe this master
	Run     string `json:"run,omitempty"`     // run_id of the master's process
	History string `json:"history,omitempty"` // its master_replid
	Evicted uint64 `json:"evicted,omitempty"` // its evicted_keys

	// Share describes the master's slots, in order to detect slot moves. Valkey copies the keys of
	// a moving slot outside the writer's batches, so only a watermark written after the move shows
	// that the master has those keys.
	Share masters.Share `json:"share,omitzero"`
	// Moved is the latest value of Time that was written before a slot move had finished, and that
	// therefore does not vouch for the moved keys. It is reset to 0 once a later Time is logged.
	Moved uint64 `json:"moved,omitempty"`

	// a Valkey failover during a slot move, which is still being checked for lost keys
	Promotion promotion `json:"promotion,omitzero"`

	// the state of the master's replicas; set only in a checkpoint, and otherwise kept in
	// lane.replicas
	Replicas replicaSet `json:"replicas,omitzero"`
}

// watermarks holds, for one checkpoint, each Valkey master's watermark (the timestamp of its last
// replicated batch).
type watermarks struct {
	Owner string `json:"owner,omitempty"` // the Setting.Owner of the tier for which the watermarks are valid
	// the checkpoint's version time; the files hold a copy per database, and the latest copy wins
	At  uint64      `json:"at"`
	All []watermark `json:"all"`
	// Losses counts how often Valkey has lost keys. When a Lateral replica sees it change, the
	// replica writes the missing keys back from its memory.
	Losses uint64       `json:"losses,omitempty"`
	Epochs loggedEpochs `json:"epochs,omitzero"`
}

// appendWatermark appends the commands that end a batch. If b.writes is set, they write a new
// watermark (a timestamp that marks the batch as received). They always read the watermark back.
// The result "next" is the new timestamp, or 0 if none is written.
func (w *writer) appendWatermark(commands []masters.Command, l *lane, b *writeBatch) (_ []masters.Command, next uint64) {
	key, last := w.KeyInSlot(l.confirmed.Slot), l.confirmed.Time
	if b.writes {
		next = max(w.tier.now(), last+1)
		field, predecessor := strconv.FormatUint(next, 10), strconv.FormatUint(last, 10)
		commands = append(commands, masters.Command{"HSET", key, field, predecessor})
		// A full master refuses HSET, so store the field with a script too. The HSET above then
		// only tests whether the master is still full.
		if b.full && !l.lacksEval.Load() {
			commands = append(commands, masters.ReplaceField(key, field, predecessor))
		}
	}
	return append(commands, masters.Command{"HGETALL", key}), next
}

// watermarkWriteError returns nil if one of the commands that write the watermark has succeeded, or
// if there are none. It also records in the batch whether the master is full.
func (l *lane) watermarkWriteError(b *writeBatch, writes []masters.Command, replies []masters.Reply) error {
	if len(writes) == 0 {
		return nil
	}
	err := replies[0].Err
	b.full = masters.IsFull(err)
	if len(writes) > 1 {
		l.noteScriptResult(writes[1], replies[1].Err)
		if replies[1].Err == nil {
			return nil
		}
	}
	return err
}

// headOf returns the latest valid timestamp in a watermark's hash, in which each field's value is
// the name of the previous field. A field is valid if that predecessor is present or "0". headOf
// also returns the fields older than the predecessor, which can be deleted.
func headOf(fields map[string]string) (head uint64, useless []string) {
	var before uint64
	for field, predecessor := range fields {
		time, _ := strconv.ParseUint(field, 10, 64)
		if _, follows := fields[predecessor]; time > head && (follows || predecessor == "0") {
			head = time
			before, _ = strconv.ParseUint(predecessor, 10, 64)
		}
	}
	for field := range fields {
		if time, _ := strconv.ParseUint(field, 10, 64); time < min(before, head) {
			useless = append(useless, field)
		}
	}
	return head, useless
}

var errOtherWatermark = errors.New("another primary or a data loss has changed the master in the meantime")

// checkWatermark detects whether a master has lost writes, by comparing its watermark (the
// timestamp of the last batch that it has) with the expected value. If so, it resends the writes
// that are still in memory, and reports a loss if others are missing too.
//
// "written" is the timestamp that this batch has written, or 0, and "read" is the reply that holds
// the watermark. A nil result means that the master has stored the batch.
func (w *writer) checkWatermark(ctx context.Context, l *lane, addr string, written uint64, writeErr error, read *masters.Reply) error {
	fields, err := read.AsStrMap()
	if err != nil || read.Err != nil {
		return cmp.Or(read.Err, err)
	}
	head, useless := headOf(fields)
	w.mu.Lock()
	lost := head < l.logged
	// The master has neither the previous watermark nor the one just written, so it may have lost
	// batches. Resend the writes that its replicas have not acknowledged.
	if head != l.confirmed.Time && (head != written || written == 0) {
		l.replicas.forgetWatermarks()
		w.resendLocked(l)
	}
	// That resend omits the writes that the replicas had already acknowledged, and the keys that
	// came with a moving slot. If the master may have lost those too, find them by rescanning
	// memory.
	if head < l.replicated || (head < l.confirmed.Time && l.confirmed.Moved != 0) {
		w.rewindLocked()
	}
	w.mu.Unlock()
	// Report the loss before accepting the master's older watermark below. Once a checkpoint has
	// logged that watermark, the next primary could no longer detect the loss.
	if lost {
		if err := w.tier.c.ReportLoss(ctx, describeLoss(addr, head)); err != nil {
			return err
		}
		w.repair()
	}
	l.garbage = appendDeletion(l.garbage, w.KeyInSlot(l.confirmed.Slot), useless)
	w.mu.Lock()
	defer w.mu.Unlock()
	l.confirmed.Time, l.replicated, l.logged = head, min(l.replicated, head), min(l.logged, head)
	if writeErr == nil && (lost || (written != 0 && head != written)) {
		return errOtherWatermark
	}
	return writeErr
}

func describeLoss(addr string, head uint64) string {
	if head == 0 {
		return addr + " was found empty"
	}
	at := time.UnixMilli(cache.Stamp{Time: head}.UnixMilli())
	return addr + " has reverted to its data of " + at.UTC().Format(time.DateTime) + " UTC"
}

// rewindLocked starts a new scan of memory and a new comparison with Valkey, which together resend
// every key that Valkey is missing. It discards the prepared checkpoint, which may vouch for lost
// writes.
func (w *writer) rewindLocked() {
	w.prepared = nil
	w.pass.Store(&scanPass{repairs: true})
	sleep.Wake(w.scanDue)
}

// repair makes every host write back the keys that Valkey has lost. The primary starts at once. The
// replicas start when they see the increased loss count in the next checkpoint.
func (w *writer) repair() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.losses++
	w.rewindLocked()
}

// examineMaster checks a master for evicted keys and moving slots. If withTrial is set, it also
// checks for missing ACL permissions. The argument "tested" is when the lane's last batch began,
// which has checked the master for lost writes.
//
// It returns true if the lane has been removed because another lane serves the same master.
func (w *writer) examineMaster(ctx context.Context, l *lane, addr string, tested time.Time, withTrial bool) (retired bool) {
	denied, next := l.denied, l.confirmed
	nodes := w.Nodes(ctx, addr)
	info := w.Info(ctx, addr)
	replication, known := info.Replication()
	// The server has become a replica since the last batch, so its INFO does not describe the
	// current master.
	if known && !replication.IsMaster {
		return false
	}
	if withTrial {
		denied = w.Denied(ctx, addr, info)
		l.lacksEval.Store(slices.Contains(denied, "+eval"))
	}
	evicts := info.CheckPolicy(addr)
	// Record which process is the master. In a Cluster, do so only if both INFO and CLUSTER NODES
	// were answered. checkMovedKeys needs both, and would otherwise never see the change of
	// process.
	if info != "" && (nodes != "" || next.Share.Node == "") {
		next.Addr, next.Run, next.History = addr, replication.Run, replication.History
		next.Evicted = info.Number("evicted_keys")
	}
	next.Share = cmp.Or(nodes.Own(), next.Share)
	// If slots are moving or have moved, note that the current watermark does not show whether the
	// master has their keys.
	if next.Share.Moving || (l.confirmed.Share.Node != "" && next.Share.Slots != l.confirmed.Share.Slots) {
		next.Moved = next.Time
	}
	if checked := l.checkedPromotion.Load(); checked != nil && *checked == next.Promotion {
		next.Promotion = promotion{}
	}
	if err := w.checkMovedKeys(ctx, l.confirmed, &next, nodes, replication); err != nil {
		return false
	}
	before := l.confirmed.Evicted
	// Report a loss if the master's evicted_keys has grown. A new process may have evicted keys
	// before it held any of ours, so ignore its initial count, unless it is still configured to
	// evict.
	if next.Run != l.confirmed.Run {
		before = next.Evicted
	}
	if next.Run != l.confirmed.Run && evicts != nil {
		before = 0
	}
	if next.Evicted > before {
		if err := w.tier.c.ReportLoss(ctx, addr+" has evicted keys"); err != nil {
			return false
		}
		l.hasEvicted = true
	}
	// Repair only once the master is no longer configured to evict. Until then, each key that is
	// written again could evict another.
	if l.hasEvicted && evicts == nil {
		l.hasEvicted = false
		w.repair()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.logged > next.Moved {
		next.Moved = 0
	}
	l.outdated = l.outdated || (next.Moved == next.Time && !next.Share.Moving)
	if next != l.confirmed || next.Time != l.logged {
		w.logWatermarks()
	}
	l.confirmed, l.denied, l.evicts = next, denied, evicts
	// A Valkey failover is still being checked for lost keys. Until that ends, keep the lane
	// running, and do not let Verify count the master as checked.
	if next.Promotion != (promotion{}) {
		w.startPromotionCheck(ctx, l, next.Promotion)
		return false
	}
	l.checked = tested
	retired = l.addr == addr && w.byMaster[addr] != l
	if retired {
		delete(w.lanes, next.Slot)
		w.resendLocked(l)
	}
	return retired
}

// Verify waits until each master has been checked for lost keys since the call began. It fails on a
// host that is not the primary.
func (t *Tier) Verify(ctx context.Context) error {
	w, began := t.currentWriter(), time.Now()
	for tested := false; !tested; {
		if w == nil || w != t.currentWriter() {
			return errDeposed
		}
		if ctx.Err() != nil || time.Since(began) > w.Timeout+2*w.Heartbeat {
			return masters.ErrDown
		}
		sleep.For(ctx, 5*poll)
		w.mu.Lock()
		tested = len(w.lanes) > 0
		for _, l := range w.lanes {
			if l.checked.Before(began) {
				tested, l.outdated = false, true
				sleep.Wake(l.wake)
			}
		}
		w.mu.Unlock()
	}
	return nil
}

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
