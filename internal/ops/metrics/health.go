// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"lateral/internal/base/cache"
	"lateral/internal/ops/health"
)

// A condition is the number of problems with one code.
type condition struct {
	code string
	n    int
}

var conditionFamilies = []family[condition]{
	gauge("health_problems", "Current problems that the node has or sees, by health code.", sum,
		func(c *condition) float64 { return float64(c.n) }),
}

// conditionsOf counts the current problems for each health condition that this node can detect.
func conditionsOf(st *cache.Status, sampled func() []string) (out []condition) {
	inStatus, inSamples := map[string]int{}, map[string]int{}
	for _, p := range health.Of(*st).Problems() {
		inStatus[p.Code]++
	}
	if sampled != nil {
		for _, code := range sampled() {
			inSamples[code]++
		}
	}
	for _, c := range health.Conditions {
		switch {
		case c.Find != nil:
			out = append(out, condition{c.Code, inStatus[c.Code]})
		case c.Sampled && sampled != nil:
			out = append(out, condition{c.Code, inSamples[c.Code]})
		}
	}
	return out
}

func (c *Collector) healthy(st *cache.Status, reasons []cache.Reason) bool {
	if c.c.Healthy != nil {
		return c.c.Healthy()
	}
	return health.Evaluate(st, health.ReportOf(st, reasons)).Healthy
}
