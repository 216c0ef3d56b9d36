// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"iter"
	"math/bits"
)

// A slot is the number of a session in the table.
type slot int

const noSlot slot = -1

const (
	groupSlots = 64
	shards     = 256
)

func (s slot) bit() uint64 { return 1 << (s % groupSlots) }

// A holderTable says which seats hold a fingerprint. An entry takes 16 bytes for up to 64 seats, and has no pointer.
//
// A seat is vacated at once, and its bits are swept out in steps. It is given out again only after that.
type holderTable struct {
	groups       []*slotGroup
	entries      int
	victimCursor int // of the shards, for victims
}

type slotGroup struct {
	holders [shards]map[fingerprint]uint64

	taken    uint64
	vacated  uint64 // these wait for the next sweep
	sweeping uint64
	swept    int // the shards that the sweep has passed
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

// sweepStep is about how many entries one step of a sweep visits. Writes wait meanwhile.
const sweepStep = 16 << 10

// sweep clears the bits of vacated seats from the next shards.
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
			if len(shard) == 0 { // a map does not shrink
				g.holders[g.swept] = nil
			}
			g.swept++
			if g.swept == shards {
				g.sweeping = 0
			}
		}
	}
}

// victim returns some fingerprint that is held and passes a test.
func (t *holderTable) victim(suits func(fingerprint) bool) (f fingerprint, found bool) {
	const triesPerShard = 4
	for range shards * len(t.groups) {
		t.victimCursor++
		g, tries := t.groups[t.victimCursor/shards%len(t.groups)], 0
		for f, slots := range g.holders[t.victimCursor%shards] {
			if slots&g.taken != 0 && suits(f) {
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
