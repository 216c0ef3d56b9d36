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

	"lateral/cache"
	"lateral/internal/storage/persist"
)

// LoggedPrefix begins the name in the files of a region that a host holds only because the primary's log names it.
const LoggedPrefix = "\x00"

// A Flush has emptied one region.
type Flush struct {
	Region     string      `json:"region"`
	Database   int         `json:"database"`
	Replicated bool        `json:"replicated"`
	Stamp      cache.Stamp `json:"stamp"` // of its record
	Keys       int         `json:"keys"`
	Bytes      int64       `json:"bytes"`
	Tiered     bool        `json:"tiered,omitempty"` // the files lack the keys that were not in memory

	Files  []persist.Part `json:"files"`
	Behind bool           `json:"behind,omitempty"` // they may end before the flush
}

// A State is what one command has flushed.
type State struct {
	Name    string    `json:"name"`
	Time    time.Time `json:"time"`
	Flushes []Flush   `json:"flushes"`
}

// LinkName returns the name of a file in the directory of a Keeper.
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

// magnitude is equal for states of about the same size.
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

// appendStates appends states, of which the first may continue the last one so far.
func appendStates(states []State, later ...State) []State {
	last := len(states) - 1
	if last < 0 || len(later) == 0 || states[last].Name != later[0].Name {
		return append(states, later...)
	}
	states[last].Flushes = slices.Concat(states[last].Flushes, later[0].Flushes)
	return append(states, later[1:]...)
}

// rank returns the states, the most valuable first. Each set of databases gets a turn before any gets a second, and
// offers its largest state first, or among those of about one size the latest. Within a turn the databases that are
// flushed least often come first, because a rare flush is more likely a mistake than the routine of a cache.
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

// fewestFlushes returns the count of the state's database that is flushed least often.
func (x *flushIndex) fewestFlushes(s *State) int {
	fewest := math.MaxInt
	for _, f := range s.Flushes {
		fewest = min(fewest, x.Counts[f.Region])
	}
	return fewest
}

// filterByRank offers the states in the order of their rank, and drops those that keep refuses.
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

// How many states are kept in all, and of the same databases. The second bound keeps a test suite from
// displacing those of other databases.
const maxStates, maxStatesPerSet = 32, 5

// enforceLimits applies those bounds. The latest state of some databases has a place of its own among theirs, and up
// to half of all places are set apart for such states.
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

// A flushGrouper names the state of each flush. The log does not say which command has caused one, so those of
// different regions belong together if they follow each other closely.
type flushGrouper struct {
	first   cache.Stamp
	last    int64 // ms since 1970
	regions []string
}

// maxGap is in ms.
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

// name ends with the ms and the counter of the version.
func (g *flushGrouper) name() string {
	at := time.UnixMilli(g.first.UnixMilli()).UTC()
	return fmt.Sprintf("flush-%s-%03d%x", at.Format("20060102-150405"), at.UnixMilli()%1000, uint16(g.first.Time))
}
