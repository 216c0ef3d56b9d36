// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"lateral"
	"lateral/cache"
)

// judgeOrdered is called when the cluster has settled, and no application runs.
func (c *cluster) judgeOrdered() {
	final := map[string]cache.Element{}
	for _, e := range c.contents(c.alive()[0], c.p.Set.Regions[0]) {
		final[e.Key] = e
	}
	c.judgeRemovals(final)
	if c.p.isDefault() {
		c.judgeDefault()
	}
	if c.p.Flavour == cutsFlavour {
		return
	}
	for _, o := range c.ordered.calls {
		if o.kind != note {
			c.judgeService(o)
			c.judgeRead(o)
		}
	}
	c.judgeLedger(itemsOf(final["c:log"]))
	c.judgeLinearizable(final)
}

func itemsOf(e cache.Element) []string {
	items, _ := membersOf(&e)
	return items
}

// judgeRemovals wants sessions and log-outs to hold, and no item back in the queue. In a partition, only the
// hosts that have lasted vouch for what they have answered.
func (c *cluster) judgeRemovals(final map[string]cache.Element) {
	queue := itemsOf(final["c:queue"])
	for _, o := range c.ordered.calls {
		if !o.answered() || (c.p.Flavour == cutsFlavour && o.life.ended != 0) {
			continue
		}
		_, held := final[o.arg]
		switch {
		case o.kind == create && !held && slices.Contains(c.ordered.sessions, o.arg):
			c.breaks("no loss: the key is gone after %s", o)
		case o.kind == remove && o.reply == "1" && held:
			c.breaks("no resurrection: the key is there after %s", o)
		case o.kind == remove && o.reply != "1" && c.p.Flavour != cutsFlavour:
			c.breaks("once: the only removal of a key has not found it: %s", o)
		case (o.kind == pop || o.kind == blockingPop) && slices.Contains(queue, o.item()):
			c.breaks("no resurrection: the item is in the queue after %s", o)
		}
	}
}

// item is what a pop has got.
func (o *call) item() string { return strings.TrimPrefix(o.reply, "c:queue ") }

// counts returns the numbers in a reply. Those of the ledger are equal, as they change together.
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

// usualWrite is more than a write takes without troubles, also if it has to try several times.
const usualWrite = 500 * time.Millisecond

// judgeService wants a healthy host to answer, reads at once and writes after a bounded pause.
func (c *cluster) judgeService(o *call) {
	cutShort := o.life.ended != 0 && o.life.ended <= o.ended
	hungUp := o.life.how == "stop" && o.err != nil && int64(o.ended) >= o.life.closing.Load()
	if !o.ready || cutShort || hungUp {
		return
	}
	var pause time.Duration
	sick, compares := false, false
	for _, t := range c.ordered.troubles {
		if t.from <= o.ended && o.began <= t.to {
			pause += t.pause
			compares = compares || t.compares
			sick = sick || slices.Contains(t.sick, o.life) || (t.crowded && len(t.sick) > 0)
		}
	}
	took := o.ended - o.began - o.waits
	switch {
	case compares && (o.err != nil || o.kind == read):
	case sick && (o.answered() || strings.HasPrefix(o.reply, "-LOADING")):
	case !o.answered():
		c.breaks("availability: %s", o)
	case o.kind == read && !o.opens && took > 0:
		c.breaks("availability: a read has waited on a healthy host: %s", o)
	case took > max(pause, usualWrite):
		c.breaks("availability: a write has waited for longer than %v: %s", max(pause, usualWrite), o)
	}
}

// judgeRead wants no part of a transaction to be seen, and a read to see the writes that had been answered.
// Reads are not linearizable: one may see a write under way that the next, on another host, does not.
func (c *cluster) judgeRead(o *call) {
	if !o.answered() {
		return
	}
	if o.object == "ledger" && slices.Min(o.counts()) != slices.Max(o.counts()) {
		c.breaks("atomicity: %s", o)
	}
	object := strings.Replace(o.object, "watch", "ledger", 1)
	if o.kind != read || !slices.Contains([]string{"count", "go", "ledger"}, object) {
		return
	}
	for _, w := range c.ordered.calls {
		earlier := w.object == object && w.kind != read && w.answered() && w.ended < o.began
		if earlier && w.counts()[0] > o.counts()[0] {
			c.breaks("freshness: %s, after %s", o, w)
			return
		}
	}
}

// judgeLedger wants each entry once, at the place that its client was given. Two increments can merge into
// one, whereas a second push stays visible.
func (c *cluster) judgeLedger(log []string) {
	places := map[string][]int{}
	for i, id := range log {
		places[id] = append(places[id], i+1)
	}
	for _, o := range c.ordered.calls {
		if o.object != "ledger" || o.kind == read {
			continue
		}
		var want []int
		if o.answered() && o.reply != "nil" {
			want = o.counts()[:1]
		}
		if len(places[o.arg]) > 1 || (o.err == nil && !slices.Equal(places[o.arg], want)) {
			c.breaks("once: %s is at %v in the ledger: %s", o.arg, places[o.arg], o)
		}
	}
}

// judgeLinearizable wants the writes of each object to have one order, which ends in its final state.
func (c *cluster) judgeLinearizable(final map[string]cache.Element) {
	finals := map[string]string{
		"count":  final["count"].Value.Bytes,
		"ledger": final["n"].Value.Bytes,
		"go":     c.finalGo(),
		"lock":   final["lock"].Value.Bytes,
		"queue":  strings.Join(itemsOf(final["c:queue"]), " "),
	}
	for _, object := range slices.Sorted(maps.Keys(finals)) {
		last := &call{kind: read, reply: finals[object]}
		history := []porcupine.Operation{{Input: last, Call: int64(c.now()), Return: int64(c.now())}}
		for _, o := range c.ordered.calls {
			if o.object != object || o.kind == read || o.refused() {
				continue
			}
			op := porcupine.Operation{Input: o, Call: int64(o.began), Return: int64(o.ended)}
			if o.err != nil {
				op.Return = math.MaxInt64
			}
			history = append(history, op)
		}
		if err := checkLinearizable(redisObject, history, maxSearch); err != nil {
			c.breaks("order: the writes of %s, which is %.100q in the end: %v", object, last.reply, err)
		}
	}
}

// finalGo returns the counter of the Go API without its encoding.
func (c *cluster) finalGo() string {
	region, err := lateral.In(c.alive()[0].node, c.p.Set.Regions[0], lateral.Text)
	if err != nil {
		return err.Error()
	}
	value, _, err := region.Get(c.ctx(), "go")
	if err != nil {
		return err.Error()
	}
	return value
}

// redisObject is one key of one Redis server, as text; "" if it does not exist.
var redisObject = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		o := input.(*call)
		reply, next := o.applyTo(state.(string))
		got := o.item()
		if o.kind == increment || o.kind == incrementFrom {
			got, _, _ = strings.Cut(got, " ")
		}
		return o.err != nil || got == reply, next
	},
}

// applyTo returns what a server would answer, and its next state.
func (o *call) applyTo(state string) (reply, next string) {
	gaveUp := o.reply == "nil" // WATCH may fail for a write that was lost, and a wait may end in a pause
	switch o.kind {
	case increment, incrementFrom:
		if o.kind == incrementFrom && (gaveUp || countOf(state) != countOf(o.seen)) {
			return "nil", state
		}
		next = strconv.Itoa(countOf(state) + 1)
		return next, next
	case acquire:
		if state != "" {
			return "nil", state
		}
		return "OK", o.arg
	case release:
		if state != o.arg {
			return "0", state
		}
		return "1", ""
	case push:
		next = strings.TrimSpace(state + " " + o.arg)
		return strconv.Itoa(1 + strings.Count(next, " ")), next
	case steal, pop, blockingPop:
		if state == "" || (o.kind == blockingPop && gaveUp) {
			return "nil", state
		}
		reply, next, _ = strings.Cut(state, " ")
		return reply, next
	}
	return state, state
}

// watchPrimaries wants no two nodes to act as the primary. With cuts that holds for those that have had a
// link for long enough to learn of each other.
func (c *cluster) watchPrimaries() {
	var since time.Duration
	for c.now() < c.p.End {
		time.Sleep(min(100*time.Millisecond, max(time.Millisecond, c.now()-time.Duration(c.ordered.excited.Load()))))
		acting := slices.DeleteFunc(c.alive(), func(l *life) bool { return !l.order().Acts() })
		switch {
		case len(acting) < 2:
			since = c.now()
		case c.p.Flavour != cutsFlavour:
			c.breaks("one primary: %v act at %v", acting, c.now())
			return
		case !acting[0].linksTo(acting[1]) || !acting[1].linksTo(acting[0]):
			since = c.now()
		case c.now()-since > pauseForSilence:
			c.breaks("one primary: %v are linked, and act from %v to %v", acting, since, c.now())
			return
		}
	}
}

func (l *life) linksTo(other *life) bool {
	id := other.id()
	return slices.ContainsFunc(l.node.Status().Endpoints[0].Links, func(link cache.LinkStatus) bool { return link.PeerID == id })
}

// primariesDiffer says why the nodes do not agree on one primary, or returns "".
func (c *cluster) primariesDiffer(nodes []*life) string {
	if !c.p.isOrdered() && !c.p.has("KeptOrd") {
		return ""
	}
	names := map[string]bool{}
	for _, l := range nodes {
		names[l.order().Status().Primary] = true
	}
	if len(names) != 1 || names[""] {
		return fmt.Sprintf("the nodes name the primaries %q", slices.Sorted(maps.Keys(names)))
	}
	return ""
}
