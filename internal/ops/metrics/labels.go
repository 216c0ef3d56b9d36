// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"slices"
	"strings"
)

// The maximum numbers of names that get their own series. Limits are needed because clients can
// create regions just by using them, and peers in containers come and go under new names.
const (
	maxEndpoints = 32
	maxRegions   = 200
	maxPeers     = 200
)

// other is the label value for all names without their own series.
const other = "other"

// A labelLimiter limits how many names get their own series, on a first come, first served basis. A
// name keeps its slot for as long as it exists. After that, the slot is reused when it is needed.
type labelLimiter struct {
	limit int
	taken map[string]bool
}

// admit assigns slots to new names, as long as slots are available. present lists the names that
// currently exist. If there are too few free slots, admit first frees the slots of names that no
// longer exist.
func (s *labelLimiter) admit(present []string) {
	if s.taken == nil {
		s.taken = map[string]bool{}
	}
	var waiting []string
	there := make(map[string]bool, len(present))
	for _, name := range present {
		if !s.taken[name] && !there[name] {
			waiting = append(waiting, name)
		}
		there[name] = true
	}
	if len(s.taken)+len(waiting) > s.limit {
		for name := range s.taken {
			if !there[name] {
				delete(s.taken, name)
			}
		}
	}
	slices.Sort(waiting)
	for _, name := range waiting[:min(len(waiting), max(s.limit-len(s.taken), 0))] {
		s.taken[name] = true
	}
}

// name returns the label value for a name: the name itself if it has a slot, and otherwise "other".
func (s *labelLimiter) name(name string) string {
	if s.taken[name] {
		return name
	}
	return other
}

// clean converts labels to valid UTF-8: a region may have any name.
func clean(labels []string) []string {
	for i, l := range labels {
		labels[i] = strings.ToValidUTF8(l, "�")
	}
	return labels
}

// key joins several labels to one string.
func key(labels []string) string { return strings.Join(labels, "\x00") }

// groupByLabels groups the items that have the same label values. Groups are in the order of their
// first items.
func groupByLabels[T any](all []T, labels func(*T) []string) (out []*labelGroup[T]) {
	at := map[string]*labelGroup[T]{}
	for i := range all {
		names := clean(labels(&all[i]))
		k := key(names)
		r := at[k]
		if r == nil {
			r = &labelGroup[T]{labels: names, shared: slices.Contains(names, other)}
			at[k] = r
			out = append(out, r)
		}
		r.of = append(r.of, &all[i])
	}
	return out
}

// single returns one unlabelled group that holds item, or no group if item is nil.
func single[T any](item *T) []*labelGroup[T] {
	if item == nil {
		return nil
	}
	return []*labelGroup[T]{{of: []*T{item}}}
}
