// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"maps"
	"slices"
)

// A seriesTable holds time series that share one time axis.
type seriesTable map[seriesKey][]float32

func (t seriesTable) row(k seriesKey, points int) []float32 {
	if t[k] == nil {
		t[k] = make([]float32, points)
	}
	return t[k]
}

func (t seriesTable) merge(k seriesKey, values []float32) {
	row := t.row(k, len(values))
	for i, v := range values {
		row[i] = k.metric.combine(row[i], v)
	}
}

// mergeMax sets each point of the series k to the larger of its current value and the corresponding
// entry in values.
func (t seriesTable) mergeMax(k seriesKey, values []float32) {
	row := t.row(k, len(values))
	for i, v := range values {
		row[i] = max(row[i], v)
	}
}

// total combines all labels of a metric.
func (t seriesTable) total(m metric, points int) []float32 {
	sum := seriesTable{}
	for k, values := range t {
		if k.metric == m {
			sum.merge(seriesKey{metric: m}, values)
		}
	}
	return sum.row(seriesKey{metric: m}, points)
}

// trim keeps the n labels of a metric with the highest peaks, and combines the rest under
// otherLabel.
func (t seriesTable) trim(m metric, n int) {
	peaks := map[string]float32{}
	for k, values := range t {
		if k.metric == m && k.label != otherLabel {
			peaks[k.label] = slices.Max(values)
		}
	}
	labels := slices.SortedFunc(maps.Keys(peaks), func(a, b string) int { return cmp.Or(cmp.Compare(peaks[b], peaks[a]), cmp.Compare(a, b)) })
	for _, label := range labels[min(n, len(labels)):] {
		t.merge(seriesKey{m, otherLabel}, t[seriesKey{m, label}])
		delete(t, seriesKey{m, label})
	}
}

// fillFrom fills the gaps in t from an older table of the same member. At each point where t has no
// recording, it copies the values from the table earlier.
func (t seriesTable) fillFrom(earlier seriesTable, points int) {
	recorded := t.total(metricUp, points)
	for k, values := range earlier {
		for i, v := range values {
			if recorded[i] == 0 {
				t.row(k, points)[i] = v
			}
		}
	}
}
