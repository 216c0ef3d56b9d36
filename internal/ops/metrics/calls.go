// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"lateral/internal/base/cache"
)

// SampleRate is the sampling rate for APIs with frequent calls: only one call in SampleRate is timed.
// A RESP get takes a few hundred nanoseconds, and reading the clock twice would add a tenth to
// that.
const SampleRate = 64

// callBounds are the histogram's bucket bounds in seconds. They range from a get in memory to a
// call that waits for peers.
var callBounds = []float64{1e-6, 2.5e-6, 5e-6, 1e-5, 2.5e-5, 5e-5, 1e-4, 2.5e-4, 5e-4, 1e-3, 2.5e-3, 5e-3, 1e-2, 2.5e-2, 5e-2, 0.1, 0.25, 0.5, 1, 5}

// maxTimed is the number of regions that get their own histograms. It is low because each such
// region has up to 92 series (23 per histogram, for gets and puts on two APIs), whereas most other
// metrics have one series per region.
const maxTimed = 50

var (
	callLabels = []string{"front", "region"}

	gets = prometheus.HistogramOpts{Name: prefix + "get_duration_seconds", Buckets: callBounds,
		Help: "Time from a client's read to its reply, by protocol (front) and region. RESP is sampled: one in 64."}
	puts = prometheus.HistogramOpts{Name: prefix + "put_duration_seconds", Buckets: callBounds,
		Help: "Time from a client's write to its reply, including the wait for other hosts, by protocol (front) and region. RESP is sampled: one in 64."}
)

func callFamilies() []Family {
	return []Family{{gets.Name, Histogram, callLabels, gets.Help}, {puts.Name, Histogram, callLabels, puts.Help}}
}

// Calls is a prometheus.Collector of the duration of client calls. Its methods are safe for
// concurrent use.
type Calls struct {
	gets, puts *prometheus.HistogramVec

	mu     sync.Mutex // guards the fields below
	labels labelLimiter
	fronts map[[2]string]*Front // by API and region label
}

// NewCalls returns a collector of call durations. Only a limited number of regions get their own
// series, and the given regions have priority over regions that clients use later.
func NewCalls(regions ...string) *Calls {
	c := &Calls{gets: prometheus.NewHistogramVec(gets, callLabels), puts: prometheus.NewHistogramVec(puts, callLabels),
		labels: labelLimiter{limit: maxTimed}, fronts: map[[2]string]*Front{}}
	c.labels.admit(regions)
	return c
}

// Describe implements prometheus.Collector.
func (c *Calls) Describe(out chan<- *prometheus.Desc) { c.gets.Describe(out); c.puts.Describe(out) }

// Collect implements prometheus.Collector.
func (c *Calls) Collect(out chan<- prometheus.Metric) { c.gets.Collect(out); c.puts.Collect(out) }

// A Front holds the timers for the reads and writes of one API, such as http or resp, on one
// region.
type Front struct{ Get, Put Timer }

// Front returns the timers of an API (http, resp) for a region. Frequent callers should keep
// the result.
func (c *Calls) Front(front, region string) *Front {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.labels.taken[region] && len(c.labels.taken) < maxTimed {
		c.labels.admit([]string{region})
	}
	region = c.labels.name(region)
	f := c.fronts[[2]string{front, region}]
	if f == nil {
		labels := clean([]string{front, region})
		f = &Front{Timer{c.gets.WithLabelValues(labels...)}, Timer{c.puts.WithLabelValues(labels...)}}
		c.fronts[[2]string{front, region}] = f
	}
	return f
}

// Do returns a cache.Do that calls the given one and times every get and put, without sampling. It
// is meant for APIs with a low call rate. Calls for regions that do not exist are not timed.
func (c *Calls) Do(front string, do cache.Do) cache.Do {
	return func(ctx context.Context, cmd cache.Command) (cache.Reply, error) {
		since := time.Now()
		rep, err := do(ctx, cmd)
		if new(Front).timerFor(cmd.Op) == nil || errors.Is(err, cache.ErrNoRegion) {
			return rep, err
		}
		c.Front(front, cmd.Region).timerFor(cmd.Op).End(since)
		return rep, err
	}
}

// A Timer observes the duration of calls.
type Timer struct{ observer prometheus.Observer }

// End records the duration of a call, given its start time.
func (t *Timer) End(since time.Time) {
	t.observer.Observe(time.Since(since).Seconds())
}

// timerFor returns the timer for an operation, or nil if the operation is not timed.
func (f *Front) timerFor(op cache.Op) *Timer {
	switch op {
	case cache.Get:
		return &f.Get
	case cache.Put, cache.PutIfAbsent, cache.Update:
		return &f.Put
	}
	return nil
}
