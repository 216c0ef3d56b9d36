// SPDX-License-Identifier: Apache-2.0

package history

import (
	"cmp"
	"maps"
	"slices"
)

// A table has series with a common time axis.
type table map[key][]float32

func (t table) row(k key, points int) []float32 {
	if t[k] == nil {
		t[k] = make([]float32, points)
	}
	return t[k]
}

func (t table) merge(k key, values []float32) {
	row := t.row(k, len(values))
	for i, v := range values {
		row[i] = k.metric.combine(row[i], v)
	}
}

// raise keeps the larger values.
func (t table) raise(k key, values []float32) {
	row := t.row(k, len(values))
	for i, v := range values {
		row[i] = max(row[i], v)
	}
}

// total combines all labels of a metric.
func (t table) total(m metric, points int) []float32 {
	sum := table{}
	for k, values := range t {
		if k.metric == m {
			sum.merge(key{metric: m}, values)
		}
	}
	return sum.row(key{metric: m}, points)
}

// trim keeps the n labels of a metric with the highest peaks and combines the rest as other.
func (t table) trim(m metric, n int) {
	peaks := map[string]float32{}
	for k, values := range t {
		if k.metric == m && k.label != other {
			peaks[k.label] = slices.Max(values)
		}
	}
	labels := slices.SortedFunc(maps.Keys(peaks), func(a, b string) int { return cmp.Or(cmp.Compare(peaks[b], peaks[a]), cmp.Compare(a, b)) })
	for _, label := range labels[min(n, len(labels)):] {
		t.merge(key{m, other}, t[key{m, label}])
		delete(t, key{m, label})
	}
}

// fillFrom takes the values of another table wherever this one has not recorded.
func (t table) fillFrom(earlier table, points int) {
	recorded := t.total(up, points)
	for k, values := range earlier {
		for i, v := range values {
			if recorded[i] == 0 {
				t.row(k, points)[i] = v
			}
		}
	}
}
