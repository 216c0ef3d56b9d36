// SPDX-License-Identifier: Apache-2.0

package archive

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

// LoggedFlushPrefix is prepended to a region's name in the data files if the host has not opened the
// region itself, and stores it only because the primary's log contains it.
const LoggedFlushPrefix = "\x00"

// A KeptFlush describes the flush of one region.
type KeptFlush struct {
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

// A FlushedState is the data that one FLUSHDB or FLUSHALL command removed.
type FlushedState struct {
	Name    string      `json:"name"`
	Time    time.Time   `json:"time"`
	Flushes []KeptFlush `json:"flushes"`
}

// FlushedLinkName returns the name of the hard link to p in a FlushKeeper's directory.
func FlushedLinkName(p persist.Part) string {
	return fmt.Sprintf("%08x-%s", p.Salt, filepath.Base(p.Name))
}

// Links returns how many bytes the state needs of each of its files.
func (s *FlushedState) Links() map[string]int64 {
	sizes := map[string]int64{}
	for _, f := range s.Flushes {
		for _, p := range f.Files {
			sizes[FlushedLinkName(p)] = max(sizes[FlushedLinkName(p)], p.Size)
		}
	}
	return sizes
}

// magnitude returns the base-2 order of magnitude of the state's size, so that similar sizes
// compare equal.
func (s *FlushedState) magnitude() int {
	var bytes int64
	for _, f := range s.Flushes {
		bytes += f.Bytes
	}
	return bits.Len64(uint64(bytes))
}

func (s *FlushedState) regions() string {
	var names []string
	for _, f := range s.Flushes {
		names = append(names, f.Region)
	}
	return strings.Join(names, "\x00")
}

// appendFlushedStates appends later to states. If the first of later has the same name as the last of
// states, the two are merged.
func appendFlushedStates(states []FlushedState, later ...FlushedState) []FlushedState {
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
func (x *flushIndex) rank() (ranked []*FlushedState) {
	for i := range slices.Backward(x.States) {
		ranked = append(ranked, &x.States[i])
	}
	slices.SortStableFunc(ranked, func(a, b *FlushedState) int { return cmp.Compare(b.magnitude(), a.magnitude()) })
	turn, turns := map[*FlushedState]int{}, map[string]int{}
	for _, s := range ranked {
		turns[s.regions()]++
		turn[s] = turns[s.regions()]
	}
	slices.SortStableFunc(ranked, func(a, b *FlushedState) int {
		return cmp.Or(cmp.Compare(turn[a], turn[b]), cmp.Compare(x.fewestFlushes(a), x.fewestFlushes(b)))
	})
	return ranked
}

// fewestFlushes returns the lowest flush count among the state's databases.
func (x *flushIndex) fewestFlushes(s *FlushedState) int {
	fewest := math.MaxInt
	for _, f := range s.Flushes {
		fewest = min(fewest, x.Counts[f.Region])
	}
	return fewest
}

// filterByRank calls keep for each state, most valuable first, and drops the states for which it
// returns false.
func (x *flushIndex) filterByRank(keep func(*FlushedState) bool) {
	kept := map[*FlushedState]bool{}
	for _, s := range x.rank() {
		kept[s] = keep(s)
	}
	var chosen []FlushedState
	for i := range x.States {
		if kept[&x.States[i]] {
			chosen = append(chosen, x.States[i])
		}
	}
	x.States = chosen
}

// maxFlushedStates limits the states kept in total, and maxStatesPerSet the states kept for one set of
// databases. The second limit stops a test suite that flushes constantly from pushing out the
// states of other databases.
const maxFlushedStates, maxStatesPerSet = 32, 5

// enforceLimits drops the least valuable states until at most maxStates remain in total, and at
// most maxStatesPerSet for each set of flushed databases. Each set's newest state gets a reserved
// place, but these reservations take up at most half of maxStates.
func (x *flushIndex) enforceLimits() {
	latest, earlier, total := map[string]*FlushedState{}, map[string]int{}, 0
	for i := range x.States {
		latest[x.States[i].regions()] = &x.States[i]
	}
	spare := max(maxFlushedStates-len(latest), maxFlushedStates/2)
	x.filterByRank(func(s *FlushedState) bool {
		regions := s.regions()
		if latest[regions] != s {
			earlier[regions]++
			if earlier[regions] >= maxStatesPerSet || spare == 0 {
				return false
			}
			spare--
		}
		total++
		return total <= maxFlushedStates
	})
}

// A flushGrouper decides which flushes belong to the same FlushedState. The log does not record which
// command caused a flush, so flushes of different regions are grouped if they follow each other
// within maxGap.
type flushGrouper struct {
	first   cache.Stamp
	last    int64 // time of the previous flush, in Unix milliseconds
	regions []string
}

// maxFlushGap is the longest interval between two flushes of one FLUSHALL, in milliseconds.
const maxFlushGap = 100

func (g *flushGrouper) add(f *KeptFlush) {
	at := f.Stamp.UnixMilli()
	if max(at-g.last, g.last-at) > maxFlushGap || slices.Contains(g.regions, f.Region) {
		g.first, g.regions = cache.Stamp{}, g.regions[:0]
	}
	g.last, g.regions = at, append(g.regions, f.Region)
	if g.first.IsZero() && f.Keys > 0 {
		g.first = f.Stamp
	}
}

// name returns the name of the current FlushedState. It is built from the time and counter of the first
// flush's stamp.
func (g *flushGrouper) name() string {
	at := time.UnixMilli(g.first.UnixMilli()).UTC()
	return fmt.Sprintf("flush-%s-%03d%x", at.Format("20060102-150405"), at.UnixMilli()%1000, uint16(g.first.Time))
}
