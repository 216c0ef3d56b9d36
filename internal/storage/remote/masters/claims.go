// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"sort"
)

// Slots is the number of hash slots of a Cluster. A single server, or a master under Sentinel, has them all.
const Slots = 16384

// A Master is a server in the role of a master.
type Master struct {
	Addr  string `json:"addr"`
	Node  string `json:"node,omitempty"` // its ID in a Cluster
	Epoch uint64 `json:"epoch"`
}

// isOtherServer reports whether both masters exist and are different servers. A Cluster node may change its address.
func (m Master) isOtherServer(other Master) bool {
	sameNode := m.Node != "" && m.Node == other.Node
	return m.Addr != "" && other.Addr != "" && m.Addr != other.Addr && !sameNode
}

// A Claim assigns a range of slots, including both ends, to a master.
type Claim struct {
	First, Last int
	Master
}

// Claims are sorted by slot, and do not overlap. They are not modified once they have been built.
type Claims []Claim

// AllSlots returns the claims of a master that has every slot.
func AllSlots(m Master) Claims { return Claims{{0, Slots - 1, m}} }

var errRanges = errors.New("the ranges of slots are invalid")

// Sort sorts claims in place. It fails if they overlap or have an invalid slot.
func (c Claims) Sort() error {
	slices.SortFunc(c, func(a, b Claim) int { return cmp.Compare(a.First, b.First) })
	firstFree := 0
	for _, claim := range c {
		if claim.First < firstFree || claim.Last < claim.First || claim.Last >= Slots || claim.Addr == "" {
			return errRanges
		}
		firstFree = claim.Last + 1
	}
	return nil
}

// At returns the master of a slot, or zero if the slot has none.
func (c Claims) At(slot int) Master {
	i := sort.Search(len(c), func(i int) bool { return c[i].Last >= slot })
	if i == len(c) || c[i].First > slot {
		return Master{}
	}
	return c[i].Master
}

// Addrs returns the sorted addresses of the masters.
func (c Claims) Addrs() (addrs []string) {
	for _, claim := range c {
		addrs = append(addrs, claim.Addr)
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// Routes returns the claims without IDs and epochs. Two results are equal if they send each slot to the same address.
func (c Claims) Routes() (routes Claims) {
	for _, claim := range c {
		routes = routes.extend(claim.First, claim.Last, Master{Addr: claim.Addr})
	}
	return routes
}

// extend appends a range, and joins it with an adjacent range of the same master. It ignores a zero master.
func (c Claims) extend(first, last int, m Master) Claims {
	if m.Addr == "" {
		return c
	}
	if n := len(c); n > 0 && c[n-1].Master == m && c[n-1].Last+1 == first {
		c[n-1].Last = last
		return c
	}
	return append(c, Claim{first, last, m})
}

// eachSegment divides the slots into ranges within which none of the lists changes its master, and visits them in order.
func eachSegment(lists []Claims, visit func(first, last int)) {
	var bounds []int
	for _, list := range lists {
		for _, claim := range list {
			bounds = append(bounds, claim.First, claim.Last+1)
		}
	}
	slices.Sort(bounds)
	bounds = slices.Compact(bounds)
	for i := 1; i < len(bounds); i++ {
		visit(bounds[i-1], bounds[i]-1)
	}
}

// Follow returns a host's claims after it has read a checkpoint with the claims "after", whose
// predecessor had "before". The log decides, unless the host knows a higher epoch. It decides even
// then if the logged epoch has decreased, because the primary has accepted a lower epoch.
func (c Claims) Follow(before, after Claims) (next Claims) {
	eachSegment([]Claims{c, before, after}, func(first, last int) {
		own, previous, logged := c.At(first), before.At(first), after.At(first)
		winsTie := logged.Epoch == own.Epoch && logged.isOtherServer(own)
		wasLowered := logged.Addr != "" && logged.Epoch < previous.Epoch
		if own.Addr == "" || logged.Epoch > own.Epoch || winsTie || wasLowered {
			own = logged
		}
		next = next.extend(first, last, own)
	})
	return next
}

// storedMaster is the JSON form of one master's claims. Grouping them keeps the log small after many reshardings.
type storedMaster struct {
	Master
	Slots [][2]int `json:"slots"`
}

// MarshalJSON encodes the claims as a list of masters, each with its ranges of slots.
func (c Claims) MarshalJSON() ([]byte, error) {
	var stored []storedMaster
	for _, claim := range c {
		i := slices.IndexFunc(stored, func(s storedMaster) bool { return s.Master == claim.Master })
		if i < 0 {
			i, stored = len(stored), append(stored, storedMaster{Master: claim.Master})
		}
		stored[i].Slots = append(stored[i].Slots, [2]int{claim.First, claim.Last})
	}
	return json.Marshal(stored)
}

// UnmarshalJSON decodes and validates the result of MarshalJSON.
func (c *Claims) UnmarshalJSON(text []byte) error {
	var stored []storedMaster
	if err := json.Unmarshal(text, &stored); err != nil {
		return err
	}
	*c = nil
	for _, s := range stored {
		for _, slots := range s.Slots {
			*c = append(*c, Claim{slots[0], slots[1], s.Master})
		}
	}
	return c.Sort()
}
