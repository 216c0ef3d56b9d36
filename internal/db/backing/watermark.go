// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"lateral/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
	"lateral/internal/storage/remote"
)

// A watermark shows how many of the writer's batches a master has. In Valkey it is a hash that gets
// a new field after each batch, so an RDB snapshot, a replica or an append-only file that has the
// field has the batch too.
//
// The name of a field is a version time, and its value is the name of the previous field that the
// writer saw on the master. A field is valid only if that predecessor is present. A write that
// arrives after a loss therefore cannot hide the loss.
type watermark struct {
	Slot int    `json:"slot"`
	Time uint64 `json:"time"`

	Addr    string `json:"addr,omitempty"`    // the master's address; Run, History and Evicted describe this master
	Run     string `json:"run,omitempty"`     // run_id of the master's process
	History string `json:"history,omitempty"` // its master_replid
	Evicted uint64 `json:"evicted,omitempty"` // its evicted_keys

	// Valkey copies the keys of a moving slot outside the writer's batches, so only a watermark
	// that is written after the move covers them. Share holds the master's slots, to detect such
	// moves.
	Share masters.Share `json:"share,omitzero"`
	// Moved is the latest Time that was written before a slot move had finished. It is reset to 0
	// once a later Time is logged.
	Moved uint64 `json:"moved,omitempty"`

	Promotion promotion `json:"promotion,omitzero"` // a failover during a move, whose outcome is not known yet

	Replicas replicaSet `json:"replicas,omitzero"` // set only in a checkpoint; a lane keeps it in its replicaTracker
}

// watermarks holds the watermark of each master at one checkpoint.
type watermarks struct {
	Owner string      `json:"owner,omitempty"` // the Setting.Owner of the tier for which the watermarks are valid
	At    uint64      `json:"at"`              // a version time, which orders the notes of different databases in the files
	All   []watermark `json:"all"`
	// incremented at each loss, which makes the replicas write their keys back to Valkey
	Losses uint64 `json:"losses,omitempty"`
}

// appendWatermark appends the commands that advance the lane's watermark, if the batch writes, and
// then read it back. next is the time of the new field, or 0 if none is written.
func (w *writer) appendWatermark(commands []masters.Command, l *lane, b *writeBatch) (_ []masters.Command, next uint64) {
	key, last := w.KeyInSlot(l.confirmed.Slot), l.confirmed.Time
	if b.writes {
		next = max(w.tier.now(), last+1)
		field, predecessor := strconv.FormatUint(next, 10), strconv.FormatUint(last, 10)
		commands = append(commands, masters.Command{"HSET", key, field, predecessor})
		// On a full master the script stores the field, and the plain HSET only tests whether the
		// master is still full.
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

// headOf returns the latest valid field of a watermark, meaning the latest whose predecessor is
// present or "0". It also returns the fields older than that predecessor, which can be deleted.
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

var errOtherWatermark = errors.New("another primary or a loss has changed the master meanwhile")

// checkWatermark compares the watermark that was read back from the master with what the lane
// expects, and resends writes or reports a loss if the master has rolled back. written is the time
// of the field just written, or 0. A nil result means that the master has stored the batch.
func (w *writer) checkWatermark(ctx context.Context, l *lane, addr string, written uint64, writeErr error, read *masters.Reply) error {
	fields, err := read.AsStrMap()
	if err != nil || read.Err != nil {
		return cmp.Or(read.Err, err)
	}
	head, useless := headOf(fields)
	w.mu.Lock()
	lost := head < l.logged
	// The watermark is unexpected, so the master may be missing batches that it has acknowledged.
	if head != l.confirmed.Time && (head != written || written == 0) {
		l.replicas.forgetWatermarks()
		w.resendLocked(l)
	}
	// Receipts do not cover writes that the replicas had acknowledged, nor keys that came with a
	// moving slot. If those may be missing, rescan memory.
	if head < l.replicated || (head < l.confirmed.Time && l.confirmed.Moved != 0) {
		w.rewindLocked()
	}
	w.mu.Unlock()
	// Report the loss before a checkpoint accepts the master's new state. Otherwise a failover of
	// the primary could drop the report.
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
	return addr + " has gone back to its data of " + at.UTC().Format(time.DateTime) + " UTC"
}

// rewindLocked starts a new pass over memory, which sends Valkey every key that it is missing. That
// includes every write after the position.
func (w *writer) rewindLocked() {
	w.prepared = nil
	w.pass.Store(&scanPass{repairs: true})
	sleep.Wake(w.scanDue)
}

// repair counts a loss, which makes every host write back the keys that Valkey is missing, and
// starts the primary's own pass.
func (w *writer) repair() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.losses++
	w.rewindLocked()
}

// examineMaster checks a master for problems that its watermark does not show: evicted keys, moving
// slots and, if withTrial is set, missing ACL permissions. tested is when the last check of the
// watermark began. It reports whether the lane has been retired, because another lane serves the
// same master.
func (w *writer) examineMaster(ctx context.Context, l *lane, addr string, tested time.Time, withTrial bool) (retired bool) {
	denied, next := l.denied, l.confirmed
	nodes := w.Nodes(ctx, addr)
	info := w.Info(ctx, addr)
	replication, known := info.Replication()
	// The server has been demoted since its watermark was checked, so its INFO does not describe
	// the lane's master.
	if known && !replication.IsMaster {
		return false
	}
	if withTrial {
		denied = w.Denied(ctx, addr, info)
		w.lacksPersist.Store(slices.Contains(denied, "+persist"))
		l.lacksEval.Store(slices.Contains(denied, "+eval"))
	}
	evicts := info.CheckPolicy(addr)
	// In a Cluster, accept a new process only if both INFO and CLUSTER NODES were answered, since
	// checkMovedKeys needs both.
	if info != "" && (nodes != "" || next.Share.Node == "") {
		next.Addr, next.Run, next.History = addr, replication.Run, replication.History
		next.Evicted = info.Number("evicted_keys")
	}
	next.Share = cmp.Or(nodes.Own(), next.Share)
	// If slots are moving or have moved, the current watermark does not cover their keys.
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
	// A new process may have evicted keys before it held any of ours, so ignore its count, unless
	// its policy still evicts.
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
	// Repair only once the master has stopped evicting. Until then, each key that is written again
	// would evict another.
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
	// A loss may still be reported, so the lane must neither count as checked nor retire yet.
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
			return remote.ErrDown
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
