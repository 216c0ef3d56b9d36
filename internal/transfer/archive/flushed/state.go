// SPDX-License-Identifier: Apache-2.0

package flushed

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/persist"
)

// LoggedPrefix is prepended to a region's name in the data files if the host has not opened the
// region itself, and stores it only because the primary's log contains it.
const LoggedPrefix = "\x00"

// A Flush describes the flush of one region.
type Flush struct {
	Region     string      `json:"region"`
	Database   int         `json:"database"`
	Replicated bool        `json:"replicated"`
	Stamp      cache.Stamp `json:"stamp"` // the stamp of the flush record in the log
	Keys       int         `json:"keys"`
	Bytes      int64       `json:"bytes"`
	Tiered     bool        `json:"tiered,omitempty"` // Files lacks the keys that were only in a tier

	Files  []persist.Part `json:"files"`
	Behind bool           `json:"behind,omitempty"` // Files may end before the flush record
}

// A State is the data that one FLUSHDB or FLUSHALL command removed.
type State struct {
	Name    string    `json:"name"`
	Time    time.Time `json:"time"`
	Flushes []Flush   `json:"flushes"`
}

// LinkName returns the name of the hard link to p in a Keeper's directory.
func LinkName(p persist.Part) string { return fmt.Sprintf("%08x-%s", p.Salt, filepath.Base(p.Name)) }

// Links returns how many bytes the state needs of each of its files.
func (s *State) Links() map[string]int64 {
	sizes := map[string]int64{}
	for _, f := range s.Flushes {
		for _, p := range f.Files {
			sizes[LinkName(p)] = max(sizes[LinkName(p)], p.Size)
		}
	}
	return sizes
}

// magnitude returns the base-2 order of magnitude of the state's size, so that similar sizes
// compare equal.
func (s *State) magnitude() int {
	var bytes int64
	for _, f := range s.Flushes {
		bytes += f.Bytes
	}
	return bits.Len64(uint64(bytes))
}

func (s *State) regions() string {
	var names []string
	for _, f := range s.Flushes {
		names = append(names, f.Region)
	}
	return strings.Join(names, "\x00")
}

// appendStates appends later to states. If the first of later has the same name as the last of
// states, the two are merged.
func appendStates(states []State, later ...State) []State {
	last := len(states) - 1
	if last < 0 || len(later) == 0 || states[last].Name != later[0].Name {
		return append(states, later...)
	}
	states[last].Flushes = slices.Concat(states[last].Flushes, later[0].Flushes)
	return append(states, later[1:]...)
}

// rank returns the states, most valuable first.
//
// States are grouped by the set of databases that they cover, and the groups take turns: every
// group's best state comes before any group's second best. Within a group, larger states are
// better, and among states of similar size the newest. Within a turn, rarely flushed databases come
// first, because a rare flush is more likely a mistake than the routine of a cache.
func (x *flushIndex) rank() (ranked []*State) {
	for i := range slices.Backward(x.States) {
		ranked = append(ranked, &x.States[i])
	}
	slices.SortStableFunc(ranked, func(a, b *State) int { return cmp.Compare(b.magnitude(), a.magnitude()) })
	turn, turns := map[*State]int{}, map[string]int{}
	for _, s := range ranked {
		turns[s.regions()]++
		turn[s] = turns[s.regions()]
	}
	slices.SortStableFunc(ranked, func(a, b *State) int {
		return cmp.Or(cmp.Compare(turn[a], turn[b]), cmp.Compare(x.fewestFlushes(a), x.fewestFlushes(b)))
	})
	return ranked
}

// fewestFlushes returns the lowest flush count among the state's databases.
func (x *flushIndex) fewestFlushes(s *State) int {
	fewest := math.MaxInt
	for _, f := range s.Flushes {
		fewest = min(fewest, x.Counts[f.Region])
	}
	return fewest
}

// filterByRank calls keep for each state, most valuable first, and drops the states for which it
// returns false.
func (x *flushIndex) filterByRank(keep func(*State) bool) {
	kept := map[*State]bool{}
	for _, s := range x.rank() {
		kept[s] = keep(s)
	}
	var chosen []State
	for i := range x.States {
		if kept[&x.States[i]] {
			chosen = append(chosen, x.States[i])
		}
	}
	x.States = chosen
}

// maxStates limits the states kept in total, and maxStatesPerSet the states kept for one set of
// databases. The second limit stops a test suite that flushes constantly from pushing out the
// states of other databases.
const maxStates, maxStatesPerSet = 32, 5

// enforceLimits drops the least valuable states until at most maxStates remain in total, and at
// most maxStatesPerSet for each set of flushed databases. Each set's newest state gets a reserved
// place, but these reservations take up at most half of maxStates.
func (x *flushIndex) enforceLimits() {
	latest, earlier, total := map[string]*State{}, map[string]int{}, 0
	for i := range x.States {
		latest[x.States[i].regions()] = &x.States[i]
	}
	spare := max(maxStates-len(latest), maxStates/2)
	x.filterByRank(func(s *State) bool {
		regions := s.regions()
		if latest[regions] != s {
			earlier[regions]++
			if earlier[regions] >= maxStatesPerSet || spare == 0 {
				return false
			}
			spare--
		}
		total++
		return total <= maxStates
	})
}

// A flushGrouper decides which flushes belong to the same State. The log does not record which
// command caused a flush, so flushes of different regions are grouped if they follow each other
// within maxGap.
type flushGrouper struct {
	first   cache.Stamp
	last    int64 // time of the previous flush, in Unix milliseconds
	regions []string
}

// maxGap is the longest interval between two flushes of one FLUSHALL, in milliseconds.
const maxGap = 100

func (g *flushGrouper) add(f *Flush) {
	at := f.Stamp.UnixMilli()
	if max(at-g.last, g.last-at) > maxGap || slices.Contains(g.regions, f.Region) {
		g.first, g.regions = cache.Stamp{}, g.regions[:0]
	}
	g.last, g.regions = at, append(g.regions, f.Region)
	if g.first.IsZero() && f.Keys > 0 {
		g.first = f.Stamp
	}
}

// name returns the name of the current State. It is built from the time and counter of the first
// flush's stamp.
func (g *flushGrouper) name() string {
	at := time.UnixMilli(g.first.UnixMilli()).UTC()
	return fmt.Sprintf("flush-%s-%03d%x", at.Format("20060102-150405"), at.UnixMilli()%1000, uint16(g.first.Time))
}
