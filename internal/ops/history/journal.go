// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"
	"time"

	"lateral/internal/ops/health"
)

const (
	maxEvents = 256
	// eventGap is the longest pause, in seconds, within one episode of a condition without a longer Linger.
	eventGap = 5
)

// A journal holds events, oldest first. A lasting condition is one event that grows.
type journal []Finding

func (j *journal) mark(now time.Time, f Finding) {
	f.Since, f.Until = now.Unix(), now.Unix()
	j.append(f)
}

// append makes room by dropping the stalest event of the most frequent kind, so that a
// flapping link does not displace a restart.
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

// rewind follows a clock that was set back. An event in the future would count as present until then.
func (j *journal) rewind(now time.Time) {
	for i := range *j {
		e := &(*j)[i]
		e.Since, e.Until = min(e.Since, now.Unix()), min(e.Until, now.Unix())
	}
}

// ongoing reports whether a new observation would continue an event.
func (f *Finding) ongoing(now time.Time) bool {
	return now.Unix()-f.Until <= max(eventGap, int64(health.Lookup(f.Kind).Linger.Seconds()))
}

// observe starts or continues the event of a condition, and returns it.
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

// update adds a copied event, or replaces an earlier copy of it.
func (j *journal) update(f Finding) {
	if i := slices.IndexFunc(*j, func(e Finding) bool { return e.Since == f.Since && e.Kind == f.Kind && e.Subject == f.Subject }); i >= 0 {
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
