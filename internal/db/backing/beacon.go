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

// A watermark shows how far a master has come. It is a hash that gets a field after each batch, so a snapshot, a replica
// or an append-only file that has the field has the batch too.
//
// The name of a field is a time, and its value names the field before it, which the writer has seen there. A field
// counts only beside that predecessor. So a write that arrives after a loss cannot hide the loss.
type watermark struct {
	Slot int    `json:"slot"`
	Time uint64 `json:"time"`

	Addr    string `json:"addr,omitempty"`    // of the master that the following fields describe
	Run     string `json:"run,omitempty"`     // run_id of the master's process
	History string `json:"history,omitempty"` // its master_replid
	Evicted uint64 `json:"evicted,omitempty"` // its evicted_keys

	// Valkey moves the keys of a slot by itself, so only a field that is written after the move covers them.
	Share masters.Share `json:"share,omitzero"`
	Moved uint64        `json:"moved,omitempty"` // the last Time that does not cover a move; 0 once the log has a later one

	Promotion promotion `json:"promotion,omitzero"` // a failover during a move, whose outcome is not known yet

	Replicas replicaSet `json:"replicas,omitzero"` // only in a checkpoint; a lane keeps it in its replicaTracker
}

// watermarks has the beacon of each master at one checkpoint.
type watermarks struct {
	Owner  string      `json:"owner,omitempty"` // of the Setting; the beacons say nothing of another tier
	At     uint64      `json:"at"`              // a version time, which orders the notes of different databases in the files
	All    []watermark `json:"all"`
	Losses uint64      `json:"losses,omitempty"` // grows with each loss, and has the followers write what they hold
}

// appendWatermark ends a request. next is the time of the field that it writes, or 0.
func (w *writer) appendWatermark(commands []masters.Command, l *lane, b *batch) (_ []masters.Command, next uint64) {
	key, last := w.KeyInSlot(l.confirmed.Slot), l.confirmed.Time
	if b.writes {
		next = max(w.tier.now(), last+1)
		field, predecessor := strconv.FormatUint(next, 10), strconv.FormatUint(last, 10)
		commands = append(commands, masters.Command{"HSET", key, field, predecessor})
		if b.full && !l.lacksEval.Load() { // the HSET then only tests whether the master is still full
			commands = append(commands, masters.ReplaceField(key, field, predecessor))
		}
	}
	return append(commands, masters.Command{"HGETALL", key}), next
}

// watermarkWriteError is given the commands of appendWatermark that write, and their replies. It returns nil if one of them has
// stored the field, and notes in the batch whether the master is full.
func (l *lane) watermarkWriteError(b *batch, writes []masters.Command, replies []masters.Reply) error {
	if len(writes) == 0 {
		return nil
	}
	err := replies[0].Err
	b.full = masters.IsFull(err)
	if len(writes) > 1 {
		l.noteReplaced(writes[1], replies[1].Err)
		if replies[1].Err == nil {
			return nil
		}
	}
	return err
}

// headOf returns the latest field of a beacon that counts, and the fields before its predecessor.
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

// testWatermark is given the results of the commands of appendWatermark. After nil the master has stored the batch.
func (w *writer) testWatermark(ctx context.Context, l *lane, addr string, written uint64, writeErr error, read *masters.Reply) error {
	fields, err := read.AsStrMap()
	if err != nil || read.Err != nil {
		return cmp.Or(read.Err, err)
	}
	head, useless := headOf(fields)
	w.mu.Lock()
	lost := head < l.logged
	if head != l.confirmed.Time && (head != written || written == 0) { // the master may lack batches that it has acknowledged
		l.replicas.forgetWatermarks()
		w.resendLocked(l)
	}
	// The receipts do not cover writes that the replicas had acknowledged, nor keys that came with a moving slot.
	if head < l.replicated || (head < l.confirmed.Time && l.confirmed.Moved != 0) {
		w.rewindLocked()
	}
	w.mu.Unlock()
	if lost { // the report precedes the checkpoint that accepts this state, so no failover can drop it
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

// rewindLocked has Valkey given all that memory holds and it lacks. That includes every write after the position.
func (w *writer) rewindLocked() {
	w.prepared = nil
	w.pass.Store(&pass{repairs: true})
	sleep.Wake(w.scanDue)
}

// repair follows a loss, and has every host give Valkey what it holds.
func (w *writer) repair() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.losses++
	w.rewindLocked()
}

// examine looks for what a beacon does not show, after one that was tested at a time. It reports whether the lane has ended.
func (w *writer) examine(ctx context.Context, l *lane, addr string, tested time.Time, withTrial bool) (retired bool) {
	denied, next := l.denied, l.confirmed
	nodes := w.Nodes(ctx, addr)
	info := w.Info(ctx, addr)
	replication, known := info.Replication()
	if known && !replication.IsMaster { // it has been demoted since the test, and no longer describes the lane's master
		return false
	}
	if withTrial {
		denied = w.Denied(ctx, addr, info)
		w.lacksPersist.Store(slices.Contains(denied, "+persist"))
		l.lacksEval.Store(slices.Contains(denied, "+eval"))
	}
	evicts := info.CheckPolicy(addr)
	if info != "" && (nodes != "" || next.Share.Node == "") { // a new process is judged by both texts together
		next.Addr, next.Run, next.History = addr, replication.Run, replication.History
		next.Evicted = info.Number("evicted_keys")
	}
	next.Share = cmp.Or(nodes.Own(), next.Share)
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
	if next.Run != l.confirmed.Run { // its evictions may be from before it had keys of this cluster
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
	if l.hasEvicted && evicts == nil { // until then, each key that is written again would evict another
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
	if next.Promotion != (promotion{}) { // a loss may still be reported, so the lane is neither tested nor free to end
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

// Verify returns on the primary when each master has been tested for a loss since the call.
func (t *Tier) Verify(ctx context.Context) error {
	w, began := t.current(), time.Now()
	for tested := false; !tested; {
		if w == nil || w != t.current() {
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
