// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"strings"
)

// Rule returns a condition's alert. If the condition defines none, Rule derives one from lateral_health_problems.
func (c *Condition) Rule() Alert {
	if c.Alert.Name != "" {
		return c.Alert
	}
	name := "Lateral"
	for word := range strings.SplitSeq(c.Code, "-") {
		name += strings.ToUpper(word[:1]) + word[1:]
	}
	p := c.Describe(Problem{Subject: "NAME"})
	return Alert{name, fmt.Sprintf("lateral_health_problems{code=%q} > 0", c.Code), "{{ $labels.instance }}: " + c.Headline,
		"lateral status has the details. Why it matters: " + p.Why + ". What to do: " + p.RemedyLine() + "."}
}

// Severity returns the level as a label for Prometheus.
func (l Level) Severity() string { return [...]string{"info", "warning", "critical"}[l] }
