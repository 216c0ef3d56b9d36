// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"iter"
	"math/bits"
)

// A slot is the number under which a light host's session appears in the holderTable.
type slot int

const noSlot slot = -1

const (
	groupSlots = 64
	shards     = 256
)

func (s slot) bit() uint64 { return 1 << (s % groupSlots) }

// A holderTable records which light hosts cache each key. It maps the key's hash to a bit mask,
// with one bit (slot) per session. An entry takes 16 bytes for up to 64 slots, and contains no
// pointers.
//
// Vacating a slot takes effect at once, but its bits are cleared incrementally by sweep. The slot
// is reused only after that.
type holderTable struct {
	groups       []*slotGroup
	entries      int
	victimCursor int // the shard at which victim last looked
}

// A slotGroup holds the entries for 64 slots. Its other fields, except swept, are bit masks of
// slots.
type slotGroup struct {
	holders [shards]map[fingerprint]uint64

	taken    uint64
	vacated  uint64 // slots of ended sessions, whose bits the next sweep clears
	sweeping uint64
	swept    int // the number of shards that the current sweep has finished
}

func (t *holderTable) takeSlot() slot {
	for i, g := range t.groups {
		free := ^(g.taken | g.vacated | g.sweeping)
		if free != 0 {
			s := slot(i*groupSlots + bits.TrailingZeros64(free))
			g.taken |= s.bit()
			return s
		}
	}
	t.groups = append(t.groups, new(slotGroup))
	return t.takeSlot()
}

func (t *holderTable) vacate(s slot) {
	g := t.groups[s/groupSlots]
	g.taken &^= s.bit()
	g.vacated |= s.bit()
}

func (t *holderTable) has(f fingerprint, s slot) bool {
	return t.groups[s/groupSlots].holders[f%shards][f]&s.bit() != 0
}

func (t *holderTable) add(f fingerprint, s slot) {
	shard := &t.groups[s/groupSlots].holders[f%shards]
	if *shard == nil {
		*shard = map[fingerprint]uint64{}
	}
	t.entries -= len(*shard)
	(*shard)[f] |= s.bit()
	t.entries += len(*shard)
}

func (t *holderTable) remove(f fingerprint, s slot) {
	t.clear(t.groups[s/groupSlots].holders[f%shards], f, s.bit())
}

func (t *holderTable) clear(shard map[fingerprint]uint64, f fingerprint, slots uint64) {
	switch was := shard[f]; {
	case was&slots == 0:
	case was&^slots == 0:
		delete(shard, f)
		t.entries--
	default:
		shard[f] = was &^ slots
	}
}

func (t *holderTable) isHeld(f fingerprint) bool {
	for _, g := range t.groups {
		if g.holders[f%shards][f]&g.taken != 0 {
			return true
		}
	}
	return false
}

func (t *holderTable) slotsOf(f fingerprint) iter.Seq[slot] {
	return func(yield func(slot) bool) {
		for i, g := range t.groups {
			for rest := g.holders[f%shards][f] & g.taken; rest != 0; rest &= rest - 1 {
				more := yield(slot(i*groupSlots + bits.TrailingZeros64(rest)))
				if !more {
					return
				}
			}
		}
	}
}

// sweepStep is roughly how many entries one call of sweep visits. Writes wait during that time.
const sweepStep = 16 << 10

// sweep clears the bits of ended sessions from the next few shards, so that their slots can be
// reused.
func (t *holderTable) sweep() {
	visited := 0
	for _, g := range t.groups {
		if g.sweeping == 0 {
			g.sweeping, g.vacated, g.swept = g.vacated, 0, 0
		}
		for g.sweeping != 0 && visited < sweepStep {
			shard := g.holders[g.swept]
			visited += len(shard)
			for f := range shard {
				t.clear(shard, f, g.sweeping)
			}
			// A map never shrinks, so free an empty one.
			if len(shard) == 0 {
				g.holders[g.swept] = nil
			}
			g.swept++
			if g.swept == shards {
				g.sweeping = 0
			}
		}
	}
}

// victim returns the hash of an arbitrary cached key that passes the given filter. It samples only
// a few entries per shard.
func (t *holderTable) victim(filter func(fingerprint) bool) (f fingerprint, found bool) {
	const triesPerShard = 4
	for range shards * len(t.groups) {
		t.victimCursor++
		g, tries := t.groups[t.victimCursor/shards%len(t.groups)], 0
		for f, slots := range g.holders[t.victimCursor%shards] {
			if slots&g.taken != 0 && filter(f) {
				return f, true
			}
			tries++
			if tries == triesPerShard {
				break
			}
		}
	}
	return 0, false
}
