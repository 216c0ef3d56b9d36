// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"time"
)

// Conditions is the table, in the order in which problems are listed. It must not change once a node runs.
var Conditions = slices.Concat(securityConditions, javaConditions, settingConditions, configConditions, persistenceConditions, backupConditions,
	foundingConditions, hostConditions, regionConditions, exactConditions, memoryConditions, clientConditions, tierConditions, clockConditions, linkConditions, nodeConditions)

// A Condition is something that can be wrong with a cluster.
type Condition struct {
	// Code is a stable interface: it is in JSON, in a label of the metrics, and in what peers exchange.
	Code     string
	Level    Level
	Topic    string // the tile of the overview
	Headline string // two or three words for that tile

	// Sentence says what is wrong, Why what follows from it, and Remedy what to do. In each, {subject}
	// is the Subject of the problem, with a host's short name. As a word for a shell it is {arg}, or {hostarg}
	// if it is a host, or {number} if it is a region. Sentence may also have {value}, {service},
	// {region} ("database 3", "region Users"), and {node}, which names the host that has the problem.
	// An indented line of Remedy is a command that can be pasted. lateral config set NAME - asks for the value.
	Sentence, Why, Remedy string
	// RedisRemedy replaces a Remedy that needs a JCS file, if the Subject is a database.
	RedisRemedy string
	// RemedyFor replaces Remedy for the subjects for which it does not return "". It may be nil.
	RemedyFor func(subject string) string

	// Find reports the occurrences in the status of nodes. It is nil if the status does not show them.
	Find Finder
	// Sampled says that package history raises the condition.
	Sampled bool
	// Linger is for how long a sampled event counts as present. A state has none.
	Linger time.Duration
	// Harmful says that one sampled event has given clients wrong answers, however short it was.
	Harmful bool

	// Advisory leaves the cluster healthy. Any other condition above OK fails lateral status.
	Advisory bool
	// Grace is for how long a sampled state is only advisory, because a busy host causes it for a moment.
	Grace time.Duration
	// Relative says that each host finds the condition from its own position, so peers do not report it.
	Relative bool

	// Unready is one of cache.ReasonNames if the condition makes its node unready.
	Unready string
	// Fault makes the mesh incomplete. Its Code is the Kind of the cache.Fault.
	Fault bool
	// Unsettled fails lateral mesh, for which scripts wait before they stop a host, although it is no fault.
	Unsettled bool

	// Delay is for how long the condition must last before its alert fires. Other outputs show the present.
	Delay time.Duration
	// Alert replaces the rule that is derived from the other fields; see Rule in alerts_test.go.
	Alert Alert
	// Check is the check of lateral doctor that lists the condition, if that is not "health".
	Check string

	// Only limits the outputs that show the condition, and Lenient are those that show a failure
	// as a warning. They keep the exit statuses and alerts that operators rely on. A new
	// condition needs neither.
	Only, Lenient Outputs

	obstacle bool // it is the reason why all ordered regions of its node are unready
	brief    bool // see BriefStatusSuffices
}

// A Level is a severity. As a number it is the exit status of lateral doctor.
type Level int

// The levels.
const (
	OK Level = iota // worth knowing
	Warning
	Failure
)

// Outputs is a set of the places that show conditions. A Status, the metric and the JSON of lateral mesh have all.
type Outputs uint8

// The outputs.
const (
	InMesh     Outputs = 1 << iota // the faults and notes of lateral mesh and of the dashboard
	InDoctor                       // lateral doctor
	InOverview                     // the tiles and findings of the dashboard and of lateral top
	InAlerts                       // alerts.yml
)

// ShownIn reports whether an output shows the condition.
func (c *Condition) ShownIn(o Outputs) bool { return c.Only == 0 || c.Only&o != 0 }

// LevelIn returns the severity in an output.
func (c *Condition) LevelIn(o Outputs) Level {
	if c.Lenient&o != 0 {
		return min(c.Level, Warning)
	}
	return c.Level
}

// Lookup returns the condition with a code. A newer peer may send an unknown one, whose condition is empty.
func Lookup(code string) *Condition {
	for _, c := range Conditions {
		if c.Code == code {
			return c
		}
	}
	return &unknownCondition
}

var unknownCondition Condition

// An Alert is a rule for Prometheus.
type Alert struct{ Name, Expr, Summary, Description string }
