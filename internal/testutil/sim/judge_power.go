// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lateral/cache"
)

const (
	// spreadTime is by when a change is on all nodes that serve.
	spreadTime = 400 * time.Millisecond
	// mergeTime is by when all nodes have what one of them has merged from a host that has come back.
	mergeTime = 3 * time.Second
	// filesAllowance is what the files may have beyond three times the data.
	filesAllowance = 512 << 10
	// tailAllowance is what each of the two files may keep that hold writes until the log is synced.
	tailAllowance = 1 << 20
)

// noteWarnings records whether a node says that data may be missing, and ends the times of doubt once
// all hosts have served together.
func (c *cluster) noteWarnings(l *life) {
	if c.p.has("KeptOrd") {
		return // no warning excuses anything there
	}
	st := l.node.Status()
	warns := slices.ContainsFunc(st.Persistence.Warnings, func(w string) bool { return strings.Contains(w, "missing until") })
	c.mu.Lock()
	defer c.mu.Unlock()
	if warns {
		l.power.warned = c.now()
	}
	since := time.Duration(0)
	for n := 1; n <= c.p.Nodes; n++ {
		o := c.hosts[n].now
		if o == nil || o.power.serves == 0 {
			return
		}
		since = max(since, o.power.serves)
	}
	for i := range c.power.blind {
		if b := &c.power.blind[i]; b.to == never && b.from < since && c.now() > since+mergeTime {
			b.to = c.now()
		}
	}
}

// checkPower is called when all hosts run, and agree.
func (c *cluster) checkPower() {
	time.Sleep(mergeTime)
	for _, l := range c.copies() {
		u := &user{c: c, life: l}
		seen := len(c.power.views)
		if u.dial() {
			u.view()
			u.conn.Close()
		}
		if len(c.power.views) == seen {
			c.breaks("%s does not answer at the end", l)
			continue
		}
		c.power.views[seen].ready = true
	}
	c.checkFiles()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.lives {
		c.checkStop(l)
	}
	if c.p.has("KeptOrd") {
		c.checkHistory()
		return
	}
	views := slices.DeleteFunc(slices.Clone(c.power.views), func(v *dataView) bool { return !c.isComplete(v) })
	for _, it := range c.power.items {
		c.checkItem(it, views)
	}
	for host, changes := range c.power.counters {
		c.checkCounter(host, changes, views)
	}
}

// isComplete reports whether a view has to show all that has been kept.
func (c *cluster) isComplete(v *dataView) bool {
	if v.began > c.p.End+mergeTime {
		return true
	}
	stranded := v.life.power.stranded != 0 && v.ended > v.life.power.stranded
	blind := slices.ContainsFunc(c.power.blind, func(b period) bool { return b.has(v.ended) && !c.servedThrough(b.from, mergeTime) })
	return v.ready && !stranded && !blind
}

// servedThrough reports whether a node with files and nothing missing has served from well before a time until after it.
func (c *cluster) servedThrough(at, lasts time.Duration) bool {
	return slices.ContainsFunc(c.lives, func(l *life) bool {
		trusted := l.host != c.p.Set.Bystander && l.power.warned == 0
		blind := slices.ContainsFunc(c.power.blind, func(b period) bool { return b.from < at && b.to > at })
		return trusted && !blind && l.servesDuring(at-mergeTime, at+lasts)
	})
}

func (l *life) servesDuring(from, to time.Duration) bool {
	for _, end := range []time.Duration{l.ended, l.power.stranded} {
		if end != 0 && end < to {
			return false
		}
	}
	return l.power.serves != 0 && l.power.serves <= from
}

// keeps reports whether what a life has held since a time outlasts it.
func (c *cluster) keeps(l *life, since time.Duration) bool {
	switch {
	case l.power.damaged, l.host == c.p.Set.Bystander:
		return false
	case l.ended == 0, l.how == "stop" && !errors.Is(l.closed, cache.ErrNotPersisted):
		return true
	}
	return since < l.power.kept
}

// keptSince returns from when on a change has to be seen everywhere, or never. A nil change has not been tried.
func (c *cluster) keptSince(ch *change) time.Duration {
	if ch == nil {
		return never
	}
	since := never
	for l, at := range ch.held {
		if c.keeps(l, at) {
			since = min(since, at)
		}
	}
	if !ch.effective {
		return since
	}
	spread := ch.ended + spreadTime
	if c.keeps(ch.life, ch.ended) {
		return min(since, ch.ended)
	}
	for _, l := range c.lives {
		linked := l.servesDuring(ch.began-mergeTime, spread) && ch.life.servesDuring(ch.began, spread)
		if linked && c.keeps(l, spread) {
			return min(since, ch.ended)
		}
	}
	return since
}

func isDue(since time.Duration, v *dataView) bool { return since < v.began-spreadTime }

func (ch *change) mayPrecede(v *dataView) bool { return ch != nil && ch.began <= v.ended }

func (c *cluster) checkItem(it *item, views []*dataView) {
	for _, v := range c.power.views {
		if _, known := it.written.held[v.life]; !known && v.words[it.name] {
			it.written.held[v.life] = v.ended
		}
	}
	written, removed, prolonged := c.keptSince(it.written), c.keptSince(it.removed), c.keptSince(it.prolonged)
	if it.removed != nil && c.isFilledBySmallPeer(it.removed) {
		removed = never
	}
	for _, v := range views {
		found := v.partsOf(it)
		mayBeOver, isOver := it.isOver(v, isDue(prolonged, v))
		var why string
		switch {
		case found > 0 && found < len(it.parts) && c.p.Nodes == 1: // peers apply it change by change
			why = "has a part of the transaction"
		case found < len(it.parts) && isDue(written, v) && !it.removed.mayPrecede(v) && !mayBeOver:
			why = "has lost"
		case found > 0 && isDue(removed, v):
			why = fmt.Sprintf("undoes the removal [%s] of", it.removed.call)
		case found > 0 && isOver:
			why = "has beyond its lifetime"
		case found > 0 && c.isOverruled(it.written, v):
			why = "has gone on without, and now has"
		default:
			continue
		}
		c.breaksLocked("persistence: at %v %s %s [%s]", v.began, v.life, why, it.written.call)
		return
	}
}

// isFilledBySmallPeer reports whether the node that made a change may have had its data from a small peer without
// files only. It then cannot know which writes it has had, and denies none.
func (c *cluster) isFilledBySmallPeer(ch *change) bool {
	small := c.p.Set.Bystander != 0 && c.p.Set.Bound < 100
	blind := slices.ContainsFunc(c.power.blind, func(b period) bool { return b.has(ch.began) })
	return small && (blind || ch.life.power.warned != 0)
}

func (v *dataView) partsOf(it *item) (found int) {
	for _, part := range it.parts {
		if v.words[part] {
			found++
		}
	}
	return found
}

// counts reports whether the counter of a host is in a range, without its end.
func (v *dataView) counts(host, from, to int) bool {
	for number := from; number < to; number++ {
		if v.words[counterWord(host, number)] {
			return true
		}
	}
	return false
}

// isOver reports whether the lifetime of an item may have ended, and whether it must have.
func (it *item) isOver(v *dataView, prolonged bool) (may, must bool) {
	ttl := it.ttl
	if ttl == 0 {
		ttl = longLife
	}
	may = v.ended >= it.written.began+ttl-time.Millisecond && !prolonged
	must = it.ttl != 0 && it.written.ended < v.began-ttl-2*time.Millisecond && !it.prolonged.mayPrecede(v)
	return may, must
}

// isOverruled reports whether a change has been on a stranded host only, which has come back to a node that went on.
func (c *cluster) isOverruled(ch *change, v *dataView) bool {
	writer := ch.life
	if writer.power.stranded == 0 || ch.began < writer.power.stranded || v.life == writer {
		return false
	}
	next := slices.IndexFunc(c.lives, func(l *life) bool { return l.host == writer.host && l.number > writer.number })
	if next < 0 {
		return false
	}
	back := c.lives[next].began
	for _, l := range c.lives {
		runs := l != writer && l.began < back && (l.ended == 0 || l.ended > ch.began)
		if runs && (l.power.warned != 0 || !l.servesDuring(writer.power.stranded-time.Second, back+time.Second)) {
			return false
		}
	}
	return c.servedThrough(back, time.Second)
}

// checkCounter wants no view to show an older value than one that has been kept.
func (c *cluster) checkCounter(host int, changes []*change, views []*dataView) {
	for number, ch := range changes {
		since := c.keptSince(ch)
		for _, v := range views {
			if isDue(since, v) && !v.counts(host, number, len(changes)) {
				c.breaksLocked("persistence: at %v %s has lost the overwrite [%s]", v.began, v.life, ch.call)
				return
			}
		}
	}
}

// checkStop wants a node with a good disk to stop with all its data in the files.
func (c *cluster) checkStop(l *life) {
	sickened := slices.ContainsFunc(c.p.Steps, func(s Step) bool { return s.Verb == "sicken" && s.node(0) == l.host && s.At < l.left })
	if l.how == "stop" && !sickened && errors.Is(l.closed, cache.ErrNotPersisted) {
		c.breaksLocked("persistence: %s", l.story())
	}
}

// checkFiles wants them to be current, and within bounds.
func (c *cluster) checkFiles() {
	for _, l := range c.copies() {
		why := c.filesProblem(l)
		if why != "" {
			time.Sleep(compactTime)
			why = c.filesProblem(l)
		}
		if why != "" {
			c.breaks("persistence: %s %s", l, why)
		}
	}
}

func (c *cluster) filesProblem(l *life) string {
	var data, files int64
	for _, e := range c.listed(l, c.p.Set.Regions[0]) {
		data += int64(len(e.Key) + e.Value.Size())
	}
	for path, size := range dataFiles(c.power.disks[l.host]) {
		if strings.HasSuffix(path, ".tail") && size <= tailAllowance {
			continue
		}
		files += size
	}
	st := l.node.Status().Persistence
	switch {
	case len(st.Problems) > 0:
		return "says: " + st.Problems[0]
	case files > 3*data+filesAllowance:
		return fmt.Sprintf("has files of %d bytes for %d bytes of data: %v", files, data, dataFiles(c.power.disks[l.host]))
	}
	return ""
}
