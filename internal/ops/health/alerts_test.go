// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// This file generates contrib/prometheus/alerts.yml. A rule only selects a code from the node's
// verdict. The one fact that Prometheus adds is whether it can scrape a host.

const rulesHead = `# SPDX-License-Identifier: Apache-2.0
#
# One alert for each health code of lateral status. The job must be called lateral.
# How to set them up: docs/reference/metrics.md.
# Generated from internal/ops/health by make generate.
# Tried with: promtool test rules contrib/prometheus/alerts_test.yml
# severity: critical pages, warning is for the day, and info is for a dashboard.
groups:
  - name: lateral
    rules:
`

const someHostIsDown = `up{job="lateral"} == 0`

// missingPeerCodes are what the other hosts report about a dead host. Their alerts stay silent while
// LateralDown fires, so that a dead host raises one alert.
var missingPeerCodes = []string{HostMissing, peerMissing, Down, NoAnswer, Stalled, Behind}

// An alertRule is a rule for Prometheus.
type alertRule struct {
	name, expr           string
	delay                time.Duration
	level                Level
	summary, description string
}

func ruleOf(c *Condition) alertRule {
	name := c.AlertName
	if name == "" {
		name = "Lateral"
		for word := range strings.SplitSeq(c.Code, "-") {
			name += strings.ToUpper(word[:1]) + word[1:]
		}
	}
	expr := fmt.Sprintf("lateral_health_problems{code=%q} > 0", c.Code)
	if slices.Contains(missingPeerCodes, c.Code) {
		expr += " unless on (job) " + someHostIsDown
	}
	p := c.Describe(Problem{Subject: "NAME"})
	return alertRule{name, expr, c.Delay, c.Level, c.Headline,
		"lateral status has the details. Why it matters: " + p.Why + ". What to do: " + p.RemedyLine() + "."}
}

// rulesOf returns the rules for the conditions, and the two rules for hosts that Prometheus cannot ask.
func rulesOf(conditions []*Condition) (rules []alertRule) {
	var failing []string
	for _, c := range conditions {
		if !c.HasAlert() || c.Code == TooFewNodes { // only the flag --nodes of a command finds too few nodes
			continue
		}
		rules = append(rules, ruleOf(c))
		if c.Fails() {
			failing = append(failing, c.Code)
		}
	}
	slices.Sort(failing)
	slices.SortFunc(rules, func(a, b alertRule) int { return strings.Compare(a.name, b.name) })
	unexplained := fmt.Sprintf("lateral_healthy == 0 unless on (job) lateral_health_problems{code=~%q} > 0", strings.Join(failing, "|"))
	return append([]alertRule{
		{"LateralDown", someHostIsDown, time.Minute, Failure, "No answer", "The service does not run, or Prometheus cannot reach it."},
		{"LateralUnhealthy", unexplained, 5 * time.Minute, Warning, "Cluster unhealthy",
			"lateral status shows a problem that raises no other alert. Either Prometheus does not scrape the host that has the problem, or these rules are outdated."},
	}, rules...)
}

// rulesFile returns the rules for the conditions as YAML.
func rulesFile(conditions []*Condition) string {
	var all []string
	for _, r := range rulesOf(conditions) {
		text := fmt.Sprintf("      - alert: %s\n        expr: %s\n", r.name, r.expr)
		if r.delay > 0 {
			text += "        for: " + strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(r.delay.String()) + "\n"
		}
		text += fmt.Sprintf("        labels: {severity: %s}\n", [...]string{OK: "info", Warning: "warning", Failure: "critical"}[r.level])
		all = append(all, text+fmt.Sprintf("        annotations:\n          summary: %q\n          description: %q\n", "{{ $labels.instance }}: "+r.summary, r.description))
	}
	return rulesHead + strings.Join(all, "\n")
}
