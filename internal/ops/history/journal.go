// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"
	"time"

	"lateral/internal/ops/health"
)

const (
	maxEvents = 256
	// eventGap is the longest pause, in seconds, between two observations of a condition that still
	// count as one event. A condition's Linger can extend it.
	eventGap = 5
)

// A journal holds events, oldest first. A condition that persists is a single event whose Until
// advances.
type journal []Finding

func (j *journal) mark(now time.Time, f Finding) {
	f.Since, f.Until = now.Unix(), now.Unix()
	j.append(f)
}

// append adds an event. If the journal is full, it first drops the least recently observed event of
// the most frequent kind, so that a flapping link cannot push out a rare event such as a restart.
func (j *journal) append(f Finding) {
	if len(*j) >= maxEvents {
		count := map[string]int{}
		for i := range *j {
			count[(*j)[i].Kind]++
		}
		drop := 0
		for i := range *j {
			if e, d := &(*j)[i], &(*j)[drop]; count[e.Kind] > count[d.Kind] || e.Kind == d.Kind && e.Until < d.Until {
				drop = i
			}
		}
		*j = slices.Delete(*j, drop, drop+1)
	}
	*j = append(*j, f)
}

// rewind clamps the times of all events to now, after the clock was set back. Otherwise an event in
// the future would count as ongoing until the clock caught up.
func (j *journal) rewind(now time.Time) {
	for i := range *j {
		e := &(*j)[i]
		e.Since, e.Until = min(e.Since, now.Unix()), min(e.Until, now.Unix())
	}
}

// ongoing reports whether f was observed so recently that a new observation at now would extend it.
func (f *Finding) ongoing(now time.Time) bool {
	return now.Unix()-f.Until <= max(eventGap, int64(health.Lookup(f.Kind).Linger.Seconds()))
}

// observe records that the condition f is present at now, by extending its ongoing event or
// starting a new event. It returns the event.
func (j *journal) observe(now time.Time, f Finding) Finding {
	for i := len(*j) - 1; i >= 0; i-- {
		if e := &(*j)[i]; e.Subject == f.Subject && e.Kind == f.Kind && e.ongoing(now) {
			f.Since, f.Until = e.Since, now.Unix()
			*e = f
			return f
		}
	}
	j.mark(now, f)
	return (*j)[len(*j)-1]
}

func (f *Finding) isSameEvent(other Finding) bool {
	return f.Since == other.Since && f.At == other.At && f.Kind == other.Kind && f.Subject == other.Subject
}

// update adds an event that was copied from another member, or replaces an earlier copy of that
// event.
func (j *journal) update(f Finding) {
	if i := slices.IndexFunc(*j, f.isSameEvent); i >= 0 {
		f.keepAuthor(&(*j)[i])
		f.Until = max(f.Until, (*j)[i].Until)
		(*j)[i] = f
		return
	}
	j.append(f)
}

func (j *journal) between(from, to int64) (out []Finding) {
	for _, e := range *j {
		if e.Until >= from && e.Since <= to {
			out = append(out, e)
		}
	}
	return out
}
