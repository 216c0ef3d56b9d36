// SPDX-License-Identifier: Apache-2.0

package stats

import (
	"fmt"
	"math"
	"math/bits"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// commandStats holds the counters of one command in one stripe. CONFIG RESETSTAT clears all of them except
// requests.
type commandStats struct {
	requests atomic.Int64 // includes rejected requests
	// indirect corrects requests to the number of calls. A command that a transaction or script runs
	// adds one, and a request that is only queued subtracts one. A reset subtracts the requests so far.
	indirect atomic.Int64
	nanos    atomic.Int64
	times    atomic.Pointer[durationBuckets] // nil until the command has run
	rejected atomic.Int64                    // requests refused before they ran
	failed   atomic.Int64                    // requests that ran and returned an error
}

func (st *commandStats) add(s *command.Sample) {
	if s.Nested {
		st.indirect.Add(int64(s.Count + s.Rejected))
	}
	if s.Failed > 0 {
		st.failed.Add(int64(s.Failed))
	}
	if s.Rejected > 0 {
		st.rejected.Add(int64(s.Rejected))
	}
	if s.Count > 0 && !s.Untimed {
		st.observe(s.Took, int64(s.Count))
	}
}

// observe adds count runs with the given total time.
func (st *commandStats) observe(took time.Duration, count int64) {
	each := took
	if count > 1 {
		each /= time.Duration(count)
	}
	times := st.times.Load()
	for times == nil {
		st.times.CompareAndSwap(nil, new(durationBuckets))
		times = st.times.Load()
	}
	times[bucketOf(each)].Add(count)
	st.nanos.Add(int64(took))
}

func (st *commandStats) reset() {
	st.indirect.Store(-st.requests.Load())
	st.nanos.Store(0)
	st.times.Store(nil)
	st.rejected.Store(0)
	st.failed.Store(0)
}

// durationBuckets is a histogram of durations in nanoseconds. The width of a bucket is at most an
// eighth of the values in it.
type durationBuckets [(maxExponent + 2) << stepBits]atomic.Int64

const (
	stepBits    = 3  // each power of two is split into 8 buckets
	maxExponent = 33 // the last bucket holds everything from two minutes on
)

func bucketOf(d time.Duration) int {
	exponent := max(bits.Len64(uint64(d))-stepBits-1, 0)
	if exponent > maxExponent {
		return len(durationBuckets{}) - 1
	}
	return exponent<<stepBits + int(d>>exponent)
}

// upperBound is the longest duration of a bucket.
func upperBound(bucket int) time.Duration {
	exponent := max(bucket>>stepBits-1, 0)
	return time.Duration(bucket-exponent<<stepBits+1)<<exponent - 1
}

// A histogram is a non-atomic copy of durationBuckets.
type histogram struct {
	counts [len(durationBuckets{})]int64
	total  int64
}

// add adds the durations that st has observed.
func (h *histogram) add(st *commandStats) {
	times := st.times.Load()
	if times == nil {
		return
	}
	for i := range times {
		count := times[i].Load()
		h.counts[i] += count
		h.total += count
	}
}

// stripedStats stands for the counters of one command in all stripes.
type stripedStats struct {
	stripes []stripe
	index   int // in stripe.commands
}

// commandTotals holds the sums of the fields of commandStats that have the same names.
type commandTotals struct {
	requests, indirect, nanos, rejected, failed int64
	timed                                       bool // the command has a histogram
}

func (s stripedStats) totals() (sum commandTotals) {
	for i := range s.stripes {
		st := &s.stripes[i].commands[s.index]
		sum.requests += st.requests.Load()
		sum.indirect += st.indirect.Load()
		sum.nanos += st.nanos.Load()
		sum.rejected += st.rejected.Load()
		sum.failed += st.failed.Load()
		sum.timed = sum.timed || st.times.Load() != nil
	}
	return sum
}

func (s stripedStats) histogram() *histogram {
	h := new(histogram)
	for i := range s.stripes {
		h.add(&s.stripes[i].commands[s.index])
	}
	return h
}

// percentile returns the upper bound of the bucket that contains the given percentile.
func (h *histogram) percentile(percent float64) time.Duration {
	left := int64(math.Ceil(float64(h.total) * percent / 100))
	for i, n := range h.counts {
		left -= n
		if left <= 0 {
			return upperBound(i)
		}
	}
	return 0
}

// cumulative returns the pairs that LATENCY HISTOGRAM reports: a bound in microseconds, and the
// number of durations up to that bound. The bounds are powers of two from 1,024 ns. A bound is
// omitted if its count equals the previous one.
func (h *histogram) cumulative() (pairs [][2]int64) {
	var sum, reported int64
	for i, n := range h.counts {
		sum += n
		bound := upperBound(i) + 1
		doubled := bound >= 1024 && bound&(bound-1) == 0
		if doubled && sum > reported {
			pairs = append(pairs, [2]int64{bound.Microseconds(), sum})
			reported = sum
		}
	}
	return pairs
}

// DescribeCommands passes the lines of INFO commandstats to line.
func (n *Server) DescribeCommands(line func(name string, value any)) {
	for _, cmd := range n.table.All() {
		name, stats := strings.ToLower(cmd.Name), n.statsOf(cmd).totals()
		requests := stats.requests + stats.indirect
		if requests <= 0 {
			continue
		}
		rejected := stats.rejected
		calls := max(requests-rejected, 0)
		micros := float64(stats.nanos) / 1000
		line("cmdstat_"+name, fmt.Sprintf("calls=%d,usec=%.0f,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			calls, micros, micros/float64(max(calls, 1)), rejected, stats.failed))
	}
}

// DescribeLatencies passes the lines of INFO latencystats to line.
func (n *Server) DescribeLatencies(line func(name string, value any)) {
	for _, cmd := range n.table.All() {
		stats := n.statsOf(cmd)
		if !stats.totals().timed {
			continue
		}
		h := stats.histogram()
		micros := func(percent float64) float64 { return float64(h.percentile(percent)) / 1000 }
		line("latency_percentiles_usec_"+strings.ToLower(cmd.Name),
			fmt.Sprintf("p50=%.3f,p99=%.3f,p99.9=%.3f", micros(50), micros(99), micros(99.9)))
	}
}

// writeHistograms implements LATENCY HISTOGRAM for the named commands, or for all commands that
// have run.
func (n *Server) writeHistograms(w *wire.Writer, names [][]byte) {
	commands := slices.DeleteFunc(n.table.All(), func(cmd *command.Command) bool {
		named := slices.ContainsFunc(names, func(name []byte) bool { return wire.IsWord(name, cmd.Name) })
		return (len(names) > 0 && !named) || !n.statsOf(cmd).totals().timed
	})
	w.Map(len(commands))
	for _, cmd := range commands {
		h := n.statsOf(cmd).histogram()
		pairs := h.cumulative()
		w.Bulk(strings.ToLower(cmd.Name))
		w.Map(2)
		w.Bulk("calls")
		w.Int(h.total)
		w.Bulk("histogram_usec")
		w.Map(len(pairs))
		for _, pair := range pairs {
			w.Int(pair[0])
			w.Int(pair[1])
		}
	}
}
