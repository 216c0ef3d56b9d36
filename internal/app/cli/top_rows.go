// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
	"lateral/internal/ops/history"
	"lateral/internal/ops/inspect"
)

// A topSample is the status of the local services at one moment.
type topSample struct {
	nodes    []cache.Status
	report   *inspect.Report  // with the verdict that lateral status shows; nil if no service runs
	overview *clusterOverview // nil if no service answered
}

// A topRow is one region of one service in the table of lateral top.
type topRow struct {
	service string
	now     cache.RegionStatus
	// size is the memory that counts against the region's limit. limit is 0 unless the region has
	// its own limit.
	size, limit int64
	// These are rates per second, except for hits, which is the fraction of gets that hit. NaN
	// means unknown.
	gets, hits, puts, removes, evicted, received float64
}

// rowsOf returns a row for each region in the current sample, with the rates since the previous
// sample.
func rowsOf(now, before *topSample) (rows []topRow) {
	for _, n := range now.nodes {
		was := previousStatus(before, n)
		for _, r := range n.Regions {
			row := topRow{service: n.Service, now: r, gets: math.NaN(), hits: math.NaN(), puts: math.NaN(), removes: math.NaN(), evicted: math.NaN(), received: math.NaN()}
			row.size, row.limit = health.SizeOf(&n, &r)
			if i := slices.IndexFunc(was.Regions, func(o cache.RegionStatus) bool { return o.Region == r.Region }); i >= 0 {
				row.computeRates(&was.Regions[i].Stats, n.Now.Sub(was.Now))
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// previousStatus returns a node's status in the previous sample, or an empty status if the service
// has restarted since.
func previousStatus(before *topSample, n cache.Status) cache.Status {
	if before != nil {
		for _, o := range before.nodes {
			if o.Node == n.Node {
				return o
			}
		}
	}
	return cache.Status{}
}

// computeRates sets the row's rates by comparing its counters with earlier ones, which were sampled
// d ago.
func (r *topRow) computeRates(was *cache.Stats, d time.Duration) {
	if d <= 0 {
		return
	}
	per := func(now, was uint64) float64 { return float64(now-min(was, now)) / d.Seconds() }
	is := &r.now.Stats
	r.gets, r.puts, r.removes = per(history.Reads(is), history.Reads(was)), per(is.Puts, was.Puts), per(is.Removes, was.Removes)
	r.evicted, r.received = per(is.Evictions, was.Evictions), per(is.Received, was.Received)
	if r.gets > 0 {
		r.hits = per(is.Hits, was.Hits) / r.gets
	}
}

// A topColumn describes a column of the table of regions.
type topColumn struct {
	name string // value of --sort
	head string
	key  byte // key press that sorts by this column, or 0
	// rank decides which columns a narrow window drops: the highest rank goes first, and rank 0 is
	// never dropped.
	rank  int
	right bool
	text  func(*topRow) string
	value func(*topRow) float64 // sort key, descending; nil sorts by region name
}

var columns = []topColumn{
	{name: "service", head: "node", rank: 5, text: func(r *topRow) string { return r.service }},
	{name: "region", head: "region", key: 'r', text: func(r *topRow) string { return console.Printable(r.now.Region) }},
	{name: "mode", head: "mode", rank: 7, text: func(r *topRow) string { return r.now.Mode }},
	{name: "elements", head: "elements", key: 'e', rank: 1, right: true, text: func(r *topRow) string { return fmt.Sprint(r.now.Elements) },
		value: func(r *topRow) float64 { return float64(r.now.Elements) }},
	{name: "bytes", head: "size", key: 'b', rank: 6, right: true, text: func(r *topRow) string { return inspect.SizeText(r.size, r.limit) },
		value: func(r *topRow) float64 { return float64(r.size) }},
	{name: "gets", head: "gets/s", key: 'g', right: true, text: func(r *topRow) string { return rateText(r.gets) }, value: func(r *topRow) float64 { return r.gets }},
	{name: "hits", head: "hits", key: 'h', rank: 2, right: true, text: func(r *topRow) string { return percentText(r.hits) }, value: func(r *topRow) float64 { return r.hits }},
	{name: "puts", head: "puts/s", key: 'p', rank: 3, right: true, text: func(r *topRow) string { return rateText(r.puts) }, value: func(r *topRow) float64 { return r.puts }},
	{name: "removes", head: "removes/s", key: 'd', rank: 9, right: true, text: func(r *topRow) string { return rateText(r.removes) }, value: func(r *topRow) float64 { return r.removes }},
	{name: "evicted", head: "evicted/s", key: 'v', rank: 8, right: true, text: func(r *topRow) string { return rateText(r.evicted) }, value: func(r *topRow) float64 { return r.evicted }},
	{name: "received", head: "received/s", key: 'c', rank: 10, right: true, text: func(r *topRow) string { return rateText(r.received) }, value: func(r *topRow) float64 { return r.received }},
	{name: "stale", head: "stale", key: 's', rank: 4, right: true, text: func(r *topRow) string { return staleText(&r.now) }, value: func(r *topRow) float64 { return r.now.StaleNow.Seconds() }},
}

func columnOf(name string) topColumn {
	return columns[slices.IndexFunc(columns, func(c topColumn) bool { return c.name == name })]
}

func columnForKey(key byte) (topColumn, bool) {
	i := slices.IndexFunc(columns, func(c topColumn) bool { return c.key != 0 && c.key == key })
	if i < 0 {
		return topColumn{}, false
	}
	return columns[i], true
}

// sortRows sorts rows by this column's value in descending order, with unknown values last. Ties,
// and columns without a numeric value, are sorted by region name.
func (c *topColumn) sortRows(rows []topRow) {
	slices.SortStableFunc(rows, func(a, b topRow) int {
		by := 0
		if c.value != nil {
			by = cmp.Compare(c.value(&b), c.value(&a)) // NaN is less than anything
		}
		return cmp.Or(by, cmp.Compare(a.now.Region, b.now.Region), cmp.Compare(a.service, b.service))
	})
}

func rateText(x float64) string {
	switch {
	case math.IsNaN(x):
		return ""
	case x == 0:
		return "0"
	case x < 10:
		return fmt.Sprintf("%.1f", x)
	}
	return fmt.Sprintf("%.0f", x)
}

func percentText(x float64) string {
	if math.IsNaN(x) {
		return ""
	}
	return fmt.Sprintf("%.0f%%", math.Floor(100*x)) // round down, so that 100% means no misses
}

func staleText(r *cache.RegionStatus) string {
	if r.StaleMost == 0 {
		return ""
	}
	return r.StaleNow.Round(100 * time.Millisecond).String()
}
