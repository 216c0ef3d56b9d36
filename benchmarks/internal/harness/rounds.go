// SPDX-License-Identifier: Apache-2.0

//go:build linux

package harness

import (
	"math"
	"slices"
	"time"
)

// Figures are the results of one measurement, by name.
type Figures map[string]float64

// Samples hold the results of one system: for each figure's name, one value per round.
type Samples map[string][]float64

// Median returns the median of the named figure over all rounds.
func (s Samples) Median(name string) float64 { return Median(s[name]) }

// Interleave measures each system once per round, so that other load on the machine affects all
// systems equally. It returns the samples of each system, excluding the warm-up rounds.
func Interleave[S any](systems []S, warmUps, rounds int, measure func(S) (Figures, error)) ([]Samples, error) {
	all := make([]Samples, len(systems))
	for i := range all {
		all[i] = Samples{}
	}
	for round := range warmUps + rounds {
		for i, system := range systems {
			figures, err := measure(system)
			if err != nil {
				return nil, err
			}
			if round < warmUps {
				continue
			}
			for name, v := range figures {
				all[i][name] = append(all[i][name], v)
			}
		}
	}
	return all, nil
}

// Median returns the median of values. It returns NaN if values is empty or contains NaN.
func Median[F ~float64](values []F) float64 {
	s := slices.Sorted(slices.Values(values)) // NaN sorts first
	if len(s) == 0 || math.IsNaN(float64(s[0])) {
		return math.NaN()
	}
	return float64(s[(len(s)-1)/2]+s[len(s)/2]) / 2
}

// Ratio returns the median of a[i]/b[i]. It compares values from the same round, because the speed
// of a shared machine drifts over time.
func Ratio(a, b []float64) float64 {
	all := make([]float64, min(len(a), len(b)))
	for i := range all {
		all[i] = a[i] / b[i]
	}
	return Median(all)
}

// Percentile returns the given percentile of values. It returns +Inf if values is empty, which
// means that the awaited event never happened.
func Percentile(values []float64, percent int) float64 {
	if len(values) == 0 {
		return math.Inf(1)
	}
	return slices.Sorted(slices.Values(values))[(len(values)-1)*percent/100]
}

// Micros returns a duration in µs.
func Micros(d time.Duration) float64 { return d.Seconds() * 1e6 }
