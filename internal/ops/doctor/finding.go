// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"maps"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// A Severity says how serious a finding is. Larger values are worse.
type Severity int

// The severities. Their numeric values are the exit codes.
const (
	Ok      Severity = iota
	Warning          // works, or may work, but not as one would expect
	Failure          // does not work until a user acts
)

var severities = [...]string{"ok", "warning", "failure"}

// String returns ok, warning or failure.
func (s Severity) String() string {
	if s >= 0 && int(s) < len(severities) {
		return severities[s]
	}
	return fmt.Sprintf("severity %d", int(s))
}

// MarshalText encodes s as its name, for JSON.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText decodes "ok", "warning" or "failure".
func (s *Severity) UnmarshalText(text []byte) error {
	i := slices.Index(severities[:], string(text))
	if i < 0 {
		return fmt.Errorf("doctor: no severity is called %q; there are ok, warning and failure", text)
	}
	*s = Severity(i)
	return nil
}

// A Finding is one result of a check: either a problem with its remedy, or a confirmation that
// something works.
type Finding struct {
	Check    string   `json:"check"`
	Code     string   `json:"code,omitempty"` // the code of the health condition, if there is one
	Severity Severity `json:"severity"`
	Saw      string   `json:"saw"`
	Why      string   `json:"why,omitempty"` // why it matters; "" where Severity is Ok
	Do       string   `json:"do,omitempty"`  // the next step; several lines are several steps
	// Run lists shell commands that fix the problem immediately. They must be run in order, as root
	// if they change the system. They are printed together with Do, which describes the remaining
	// steps.
	Run     []string `json:"run,omitempty"`
	Details []string `json:"details,omitempty"` // lines to print below, such as a routing table
	// About lists the subjects of the finding, such as interfaces, groups and ports. A cause hides
	// a consequence only if they share a subject. An empty list matches every subject.
	About []string `json:"about,omitempty"`
	// Incidental marks a problem that stops no packets, such as a missing secret. It hides no finding.
	Incidental bool `json:"-"`
	// Because is the name of the check whose finding explains this one. If it is set, the finding
	// is neither printed nor counted in the exit code.
	Because string `json:"because,omitempty"`
}

// A Report holds the findings of all checks, in the order of the checks.
type Report struct {
	Findings []Finding `json:"findings"`
	ExitCode int       `json:"exit_code"` // 0, 1 or 2: the worst severity
	// Surveys are the surveys that Cluster evaluated. They are empty in the report of a single
	// host.
	Surveys []cache.Survey `json:"surveys,omitempty"`
	Nouns   textfmt.Nouns  `json:"-"`
}

// Count returns the number of findings with severity s, not counting hidden consequences.
func (r Report) Count(s Severity) int {
	n := 0
	for _, f := range r.Findings {
		if f.Severity == s && f.Because == "" {
			n++
		}
	}
	return n
}

// Hidden returns the number of findings that are hidden because another finding explains them.
func (r Report) Hidden() int {
	n := 0
	for _, f := range r.Findings {
		if f.Because != "" {
			n++
		}
	}
	return n
}

// newReport builds a report from findings. It sets Because on each finding that another finding
// explains, and computes the exit code from the rest.
func newReport(checks []Check, findings []Finding) Report {
	above := transitiveDependencies(checks)
	r := Report{Findings: findings}
	for i := range findings {
		f := &findings[i]
		if f.Severity == Ok || f.Because != "" {
			continue
		}
		// A cause must come from a check that f's check depends on, be at least as severe, and
		// share a subject with f.
		for _, c := range findings {
			if c.Severity >= f.Severity && !c.Incidental && above[f.Check][c.Check] && sharesSubject(c.About, f.About) {
				f.Because = c.Check
				break
			}
		}
	}
	for _, f := range findings {
		if f.Because == "" {
			r.ExitCode = max(r.ExitCode, int(f.Severity))
		}
	}
	return r
}

// sharesSubject reports whether two Finding.About lists overlap. An empty list overlaps with any
// list.
func sharesSubject(cause, consequence []string) bool {
	if len(cause) == 0 || len(consequence) == 0 {
		return true
	}
	return slices.ContainsFunc(cause, func(a string) bool { return slices.Contains(consequence, a) })
}

// transitiveDependencies returns, for each check, the set of checks that it depends on directly or
// indirectly. Only earlier checks in the list count, so that two checks cannot hide each other's
// findings.
func transitiveDependencies(checks []Check) map[string]map[string]bool {
	all := map[string]map[string]bool{}
	for _, c := range checks {
		seen := map[string]bool{}
		for _, d := range c.DependsOn {
			if all[d] != nil {
				seen[d] = true
				maps.Copy(seen, all[d])
			}
		}
		delete(seen, c.Name)
		all[c.Name] = seen
	}
	return all
}

// WithoutMulticast returns a copy of r in which multicast problems count as Ok. It is for clusters
// whose members link by address, and so do not need multicast.
func (r Report) WithoutMulticast() Report {
	findings := slices.Clone(r.Findings)
	for i, f := range findings {
		ofMulticast := f.Check == checkMulticast || f.Code == codeNoMulticast
		if ofMulticast && f.Severity != Ok {
			findings[i] = Finding{Check: f.Check, Saw: f.Saw + "; these hosts connect by address, and do not need it"}
		}
	}
	waived := newReport(nil, findings)
	waived.Surveys, waived.Nouns = r.Surveys, r.Nouns
	return waived
}
