// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"lateral/internal/base/cache"
)

// checkOrdered runs the final checks for databases. The cluster must have settled, and all clients
// must have exited.
func (c *cluster) checkOrdered() {
	lost := c.p.hasTier() && c.checkTierLoss()
	if lost {
		return
	}
	final := map[string]cache.Element{}
	for _, e := range c.contents(c.dataNodes()[0], c.p.Set.Regions[0]) {
		final[e.Key] = e
	}
	for _, l := range c.servers() {
		c.readAll(l)
	}
	if c.p.isDefault() {
		c.checkDefault()
	}
	for _, o := range c.ordered.calls {
		if why := o.wrongReply(); why != "" {
			c.reportViolation("%s: %s", why, o)
		}
	}
	log := final["c:log"]
	entries, _ := membersOf(&log)
	c.checkLedger(entries)
	c.checkLinearizable(final)
	if c.p.hasArbiter() {
		c.settleArbiterExcuses()
	}
	for _, o := range c.ordered.calls {
		if why := c.poorService(o); why != "" {
			c.reportViolation("availability: %s: %s", why, o)
		}
	}
}

// compareCopies repeatedly checks that all in-sync replicas have equal contents, also during
// faults.
func (c *cluster) compareCopies() {
	const pause = 150 * time.Millisecond
	for round := 0; !c.ordered.over.Load(); round++ {
		time.Sleep(pause)
		lives := c.dataNodes()
		if len(lives) == 0 {
			continue
		}
		l, region := lives[round%len(lives)], c.p.Set.Regions[round/len(lives)%len(c.p.Set.Regions)]
		if l.replicator() == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(c.ctx(), time.Second)
		result, _ := l.replicator().Comparisons.Compare(ctx, region)
		cancel()
		if len(result.Differing) > 0 {
			c.reportViolation("equal content: %s differs on %v at %v", region, result.Differing, c.now())
		}
	}
}

// readAll ends the history of each object with a read on a node.
func (c *cluster) readAll(l *incarnation) {
	a := &application{c: c, life: l}
	defer a.hangUp()
	for _, f := range c.ordered.facts {
		a.verify(f)
	}
	for _, load := range c.latestLoads() {
		a.callFunction(load, &call{object: "library", kind: read}, "FCALL_RO %s_version 0")
	}
	a.finalRead("count", "GET count")
	a.finalRead("ledger", ledgerReads...)
	a.finalRead("lock", "GET lock")
	a.finalRead("queue", "LRANGE c:queue 0 -1")
	a.readGo()
}

// counts returns the numbers in the reply. In a reply for the ledger they must be equal, because
// its counters change atomically.
func (o *call) counts() (counts []int) {
	for word := range strings.FieldsSeq(o.reply) {
		if word != "OK" {
			counts = append(counts, countOf(word))
		}
	}
	if len(counts) == 0 {
		return []int{0}
	}
	return counts
}

// usualWrite is an upper bound for the duration of a write without faults, including retries.
const usualWrite = 500 * time.Millisecond

// poorService explains how a call violated the availability guarantees, or returns "". A healthy
// host must answer after a bounded pause. A faulty host must let a command wait before refusing it,
// but not beyond the episode (the time from a fault to recovery).
func (c *cluster) poorService(o *call) string {
	if o.kind == note || c.tierExcuses(o) || c.isRefusedForFullDisk(o) {
		return ""
	}
	cutShort := o.life.ended != 0 && o.life.ended <= o.ended
	hungUp := o.life.how == "stop" && !o.answered() && int64(o.ended) >= o.life.closing.Load()
	if cutShort || hungUp {
		return ""
	}
	// Add up the pauses allowed by the episodes that overlap the call. On a host that need not
	// serve, the waiting time counts only from when recovery is due.
	var pause time.Duration
	from, sick := o.began, false
	for _, e := range c.ordered.episodes {
		if e.from > o.ended || e.to < o.began {
			continue
		}
		more, excused := e.excuses(o)
		if due := min(e.to, e.calm+recovered); excused && o.began <= due {
			from, sick, more = due, true, min(more, time.Second)
		}
		pause += more
	}
	if c.mayHandOver(o) {
		pause += pauseForExit
	}
	// A host on probation has no lease, and relays its reads to the primary. An exact region
	// relays all reads.
	mayRelay := c.p.Set.Exact || o.unleased && c.mayBeOnProbation(o.began)
	took, limit := o.ended-from-o.waits-o.retries, max(pause, usualWrite)
	switch {
	case o.err != nil && !sick && c.outlastsRestart(o):
	case !o.answered() && !sick && pause > 0 && took <= limit && c.mayHaveReadLostWrite(o):
	case !o.answered() && !o.abandoned && !sick:
		return "no answer on a healthy host"
	case o.refused() && !isLoading(o.reply) && !strings.HasPrefix(o.reply, "-EXECABORT"):
		return "an error that clients do not retry"
	// A call on a deposed primary may be refused at once, because it has run and is known to be
	// rolled back.
	case o.refused() && o.ended-o.began < pauseForSilence && !o.deposed && !o.continues:
		return "refused without a wait"
	// With light hosts or a tier, clients remove many keys at once, which can delay even this read.
	case o.object == "idle" && !sick && !mayRelay && pause == 0 && took > 0 && c.p.Set.Lights == 0 && !c.p.hasTier():
		return "a read was not local"
	case took > limit:
		return fmt.Sprint("it has waited for longer than ", limit)
	}
	return ""
}

// outlastsRestart reports whether a light host's call spanned a failover to a host that was not in
// sync when the call began. The outcome is then unknown, because neither host has seen the part of
// the log that may contain the call.
func (c *cluster) outlastsRestart(o *call) bool { return o.unwitnessed && c.p.isLight(o.life.host) }

// checkLedger checks that each entry appears at most once in the ledger, at the position that its
// client was told.
func (c *cluster) checkLedger(log []string) {
	places := map[string][]int{}
	for i, id := range log {
		places[id] = append(places[id], i+1)
	}
	for _, o := range c.ordered.calls {
		if o.object != "ledger" || o.kind == read {
			continue
		}
		if o.abandoned {
			c.checkAbandoned(o, len(places[o.arg]) > 0)
		}
		// Resolve an unanswered call from the ledger, because each call with an unknown outcome
		// doubles the linearizability search.
		if o.err != nil {
			o.place = append(places[o.arg], notRun)[0]
		}
		var want []int
		if o.answered() && o.reply != "nil" {
			want = o.counts()[:1]
		}
		if len(places[o.arg]) > 1 || (o.err == nil && !slices.Equal(places[o.arg], want)) {
			c.reportViolation("once: %s is at %v in the ledger: %s", o.arg, places[o.arg], o)
		}
	}
}

// checkAbandoned checks that a write had no effect if its client disconnected while there was no
// primary.
func (c *cluster) checkAbandoned(o *call, ran bool) {
	if !o.unreachable {
		return
	}
	c.count("hang-up, no primary")
	if ran {
		c.reportViolation("once: a command has run although its client had hung up before there was a primary: %s", o)
	}
}

// mayGiveUp reports whether a blocking pop or a watched transaction may answer nil regardless of
// the data. This is allowed during a fault, or if another write may have run between WATCH and the
// read that follows it.
func (c *cluster) mayGiveUp(o *call) bool {
	span := &call{began: cmp.Or(o.watched, o).began, ended: o.ended}
	overlaps := func(e *episode) bool { return e.from <= span.ended && span.began <= e.to }
	competes := func(w *call) bool {
		return w.object == o.object && w.kind != read && w.reply != "nil" && w.began <= o.watched.ended && span.began <= w.ended
	}
	disturbed := slices.ContainsFunc(c.ordered.episodes, overlaps) || c.mayHandOver(span)
	return disturbed || (o.watched != nil && slices.ContainsFunc(c.ordered.calls, competes))
}

// checkLinearizable checks that the calls on each object are linearizable. Each session key is a
// separate object.
func (c *cluster) checkLinearizable(final map[string]cache.Element) {
	histories := map[string][]porcupine.Operation{}
	for _, o := range c.ordered.calls {
		if !o.isModelled() {
			continue
		}
		o.mayGiveUp = o.reply == "nil" && c.mayGiveUp(o)
		object := o.object
		if object == "session" {
			object += " " + o.arg
		}
		if o.object == "session" && histories[object] == nil {
			last := &call{object: o.object, kind: read, reply: "0", began: c.now(), ended: c.now()}
			if _, held := final[o.arg]; held {
				last.reply = "1"
			}
			histories[object] = []porcupine.Operation{last.operation()}
		}
		histories[object] = append(histories[object], o.operation())
	}
	for _, object := range slices.Sorted(maps.Keys(histories)) {
		if err := checkLinearizable(redisObject, histories[object], maxSearch); err != nil {
			c.reportViolation("order: the calls of %s: %v", object, err)
		}
	}
}

// primariesDiffer says why the nodes do not agree on one primary, or returns "".
func (c *cluster) primariesDiffer(nodes []*incarnation) string {
	if !c.p.isOrdered() && !c.p.has("KeptOrd") && !c.p.isSurvival() {
		return ""
	}
	names := map[string]bool{}
	for _, l := range nodes {
		names[l.replicator().Status().Primary] = true
	}
	if len(names) != 1 || names[""] {
		return fmt.Sprintf("the nodes name the primaries %q", slices.Sorted(maps.Keys(names)))
	}
	return ""
}
