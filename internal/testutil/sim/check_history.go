// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// checkHistory checks that all reads of a persistent database are consistent with a single history.
// c.mu must be held.
func (c *cluster) checkHistory() {
	losses := c.losses()
	for _, it := range c.power.items {
		c.checkItemOrder(it, losses)
	}
	for host, changes := range c.power.counters {
		for number, ch := range changes {
			for _, v := range c.power.views {
				if ch.mustAppearIn(v, losses) && !v.counts(host, number, len(changes)) {
					c.reportViolationLocked("history: at %v %s has lost the overwrite [%s]", v.began, v.life, ch.call)
					return
				}
			}
		}
	}
}

// losses returns the periods whose writes may legitimately be lost, because all in-sync replicas
// terminated without having them safely in their files. A kill -9 loses nothing on a healthy disk.
func (c *cluster) losses() (all []period) {
	for _, l := range c.lives {
		stands := func(o *incarnation) bool { return c.keeps(o, l.ended) && !c.staysAway(o, l) }
		switch {
		case l.power.serves == 0, c.keeps(l, l.ended), slices.ContainsFunc(l.power.current, stands):
		case l.power.damaged:
			all = append(all, period{0, l.ended})
		case l.how != "exit" || l.power.unsynced:
			all = append(all, period{l.power.kept, l.ended})
		}
	}
	return all
}

// staysAway reports whether the cluster may have continued without l's files. This requires that l
// terminated before it could drop failed from the in-sync set, and that l's host returned more than
// PersistWait after the first host did.
func (c *cluster) staysAway(l, failed *incarnation) bool {
	at, listed := failed.ended, l.replicator().View().Host(failed.replicator().Self()).Current
	rebooted := slices.ContainsFunc(c.lives, func(o *incarnation) bool { return o.began > at && o.power.serves != 0 && o.power.serves < l.ended })
	if l.ended == 0 || (cmp.Or(l.power.stopping, l.ended) > at+pauseForSilence && (!listed || rebooted)) {
		return false
	}
	first := never
	for _, next := range c.lives {
		if next.began < at {
			continue
		}
		first = min(first, max(next.began, l.ended))
		if next.host == l.host && (next.ended == 0 || next.power.serves != 0) {
			return next.began+spreadTime > first+persistWait
		}
	}
	return false
}

// mayBeLost reports whether the change falls into one of the loss periods that ended before the
// read v did.
func (ch *change) mayBeLost(v *dataView, losses []period) bool {
	return slices.ContainsFunc(losses, func(p period) bool { return p.from <= ch.ended && ch.began <= p.to && p.to <= v.ended })
}

// mustAppearIn reports whether the read v is required to show the change.
func (ch *change) mustAppearIn(v *dataView, losses []period) bool {
	return ch != nil && ch.effective && ch.ended < v.began && !ch.mayBeLost(v, losses)
}

// hasWrittenSince reports whether a process that started after at had acknowledged a write before
// the read v. Until that happens, a returning replica may bring lost writes back.
func (c *cluster) hasWrittenSince(at time.Duration, v *dataView) bool {
	return slices.ContainsFunc(c.power.items, func(it *item) bool {
		return it.written.effective && it.written.life.began > at && it.written.ended < v.began
	})
}

func (c *cluster) checkItemOrder(it *item, losses []period) {
	// shown is the end of the first read that had the item. missed is the end of the first read
	// after which the item must not appear.
	shown, missed := never, never
	for _, v := range c.power.views {
		found := v.partsOf(it)
		mayBeOver, isOver := it.isOver(v, it.prolonged.mustAppearIn(v, losses))
		stays := !it.removed.mayPrecede(v) && !mayBeOver
		wasShown := shown < v.began && !it.written.mayBeLost(v, losses)
		var why string
		switch {
		case found > 0 && found < len(it.parts):
			why = "has a part of the transaction"
		case found == 0 && stays && (wasShown || it.written.mustAppearIn(v, losses)):
			why = "has lost"
		case found > 0 && it.removed.mustAppearIn(v, losses):
			why = fmt.Sprintf("undoes the removal [%s] of", it.removed.call)
		case found > 0 && isOver:
			why = "has beyond its lifetime"
		case found > 0 && (missed < v.began || it.written.refused()):
			why = "has gone on without, and now has"
		case found > 0:
			shown = min(shown, v.ended)
		case stays && it.written.ended < v.began-spreadTime && (!it.written.mayBeLost(v, losses) || c.hasWrittenSince(it.written.ended, v)):
			missed = min(missed, v.ended)
		}
		if why != "" {
			c.reportViolationLocked("history: at %v %s %s [%s]", v.began, v.life, why, it.written.call)
			return
		}
	}
}
