// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"
)

// prefix begins the name of every metric.
const prefix = "lateral_"

// A Kind is the type of a metric.
type Kind string

// Kinds, as Prometheus names them.
const (
	Counter   Kind = "counter"
	Gauge     Kind = "gauge"
	Histogram Kind = "histogram"
)

// A Family describes one metric, that is, all series with the same name.
type Family struct {
	Name   string
	Kind   Kind
	Labels []string
	Help   string
}

// unknown is returned for a value that is not available. No series is exported for it.
var unknown = math.NaN()

// A family defines one metric whose value is computed from a T.
type family[T any] struct {
	name, help string
	kind       Kind
	join       func(a, b float64) float64 // combines values that share labels
	of         func(*T) float64
	desc       *prometheus.Desc // set by newMetricSet
}

// sum, most and least combine the values of items that share their labels.
func sum(a, b float64) float64   { return a + b }
func most(a, b float64) float64  { return max(a, b) }
func least(a, b float64) float64 { return min(a, b) }

func count[T any](name, help string, of func(*T) uint64) family[T] {
	return family[T]{name: name, help: help, kind: Counter, join: sum, of: func(t *T) float64 { return float64(of(t)) }}
}

func gauge[T any](name, help string, join func(a, b float64) float64, of func(*T) float64) family[T] {
	return family[T]{name: name, help: help, kind: Gauge, join: join, of: of}
}

// boolGauge returns a gauge that is 1 for true and 0 for false. For items that share their labels,
// it is 1 only if all are true.
func boolGauge[T any](name, help string, of func(*T) bool) family[T] {
	return gauge(name, help, least, func(t *T) float64 {
		if of(t) {
			return 1
		}
		return 0
	})
}

// An info defines a gauge that is always 1, and carries its information in labels.
type info[T any] struct {
	name, help string
	labels     []string // in addition to the labels of the metricSet
	of         func(*T) []string
	desc       *prometheus.Desc
}

// A metricSet holds the metrics that are computed from a T and have the same labels.
type metricSet[T any] struct {
	labels   []string
	families []family[T]
	infos    []info[T]
}

func newMetricSet[T any](labels []string, infos []info[T], tables ...[]family[T]) *metricSet[T] {
	l := &metricSet[T]{labels: labels, infos: infos}
	for _, t := range tables {
		l.families = append(l.families, t...)
	}
	for i := range l.families {
		f := &l.families[i]
		f.desc = prometheus.NewDesc(prefix+f.name, f.help, labels, nil)
	}
	for i := range l.infos {
		f := &l.infos[i]
		f.labels = append(append([]string(nil), labels...), f.labels...)
		f.desc = prometheus.NewDesc(prefix+f.name, f.help, f.labels, nil)
	}
	return l
}

func (l *metricSet[T]) list() (out []Family) {
	for _, f := range l.infos {
		out = append(out, Family{prefix + f.name, Gauge, f.labels, f.help})
	}
	for _, f := range l.families {
		out = append(out, Family{prefix + f.name, f.kind, l.labels, f.help})
	}
	return out
}

func describe(out chan<- *prometheus.Desc, families []Family) {
	for _, f := range families {
		out <- prometheus.NewDesc(f.Name, f.Help, f.Labels, nil)
	}
}

// A labelGroup holds the items that have the same label values, and are therefore combined into one
// series per metric.
type labelGroup[T any] struct {
	labels []string
	// a label is "other", so the group may mix unrelated items and gets no info metrics
	shared bool
	of     []*T
}

// collect exports every metric of the set once per group. It combines the known values of a group's
// items, and skips a metric that has none.
func (l *metricSet[T]) collect(out chan<- prometheus.Metric, rows []*labelGroup[T]) {
	for _, r := range rows {
		if !r.shared {
			l.collectInfos(out, r)
		}
		for _, f := range l.families {
			v := unknown
			for _, t := range r.of {
				if x := f.of(t); math.IsNaN(v) {
					v = x
				} else if !math.IsNaN(x) {
					v = f.join(v, x)
				}
			}
			if math.IsNaN(v) {
				continue
			}
			kind := prometheus.GaugeValue
			if f.kind == Counter {
				kind = prometheus.CounterValue
			}
			out <- prometheus.MustNewConstMetric(f.desc, kind, v, r.labels...)
		}
	}
}

// collectInfos exports the info metrics of a group's items, without duplicates.
func (l *metricSet[T]) collectInfos(out chan<- prometheus.Metric, r *labelGroup[T]) {
	for _, f := range l.infos {
		said := map[string]bool{}
		for _, t := range r.of {
			labels := append(append([]string(nil), r.labels...), clean(f.of(t))...)
			if k := key(labels); !said[k] {
				said[k] = true
				out <- prometheus.MustNewConstMetric(f.desc, prometheus.GaugeValue, 1, labels...)
			}
		}
	}
}

// countOf returns how many items have a property.
func countOf[T any](all []T, has func(T) bool) (n float64) {
	for _, item := range all {
		if has(item) {
			n++
		}
	}
	return n
}
