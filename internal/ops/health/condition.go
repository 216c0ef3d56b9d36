// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"time"
)

// Conditions is the table of all conditions, in the order in which problems are listed. It must not
// be modified once a node is running.
var Conditions = slices.Concat(securityConditions, tlsConditions, javaConditions, settingConditions, comparisonConditions, configConditions, persistenceConditions, backupConditions,
	foundingConditions, hostConditions, suspicionConditions, sqlWitnessConditions, regionConditions, memoryConditions, clientConditions, tierConditions, clockConditions, discoveryConditions, linkConditions, nodeConditions)

// A Condition is something that can be wrong with a cluster.
type Condition struct {
	// Code identifies the condition. It must not change, because it appears in JSON output, in a
	// metric label, and in messages between peers.
	Code     string
	Level    Level
	Topic    string // the dashboard tile that shows the condition, such as TopicMesh
	Headline string // two or three words for that tile

	// Sentence says what is wrong, Why what the consequence is, and Remedy what to do. They are
	// templates with these placeholders:
	//
	//	{subject}  the problem's Subject, with a host name shortened
	//	{arg}      the Subject, quoted for a shell
	//	{hostarg}  the Subject as a short host name, quoted for a shell
	//	{number}   the Subject as a database number, quoted for a shell
	//
	// Sentence may also use:
	//
	//	{value}    the problem's Value
	//	{service}  the problem's Service
	//	{region}   "database 3" or "region Users"
	//	{node}     the host that has the problem
	//
	// An indented line in Remedy is a command that the operator can paste. In "lateral config set
	// NAME -", the dash makes the command prompt for the value.
	Sentence, Why, Remedy string
	// RedisRemedy is used instead of Remedy if the Subject is a Redis database. Set it if Remedy
	// requires a JCS file.
	RedisRemedy string
	// RemedyFor, if not nil, returns a remedy for a specific subject. If it returns "", Remedy is
	// used.
	RemedyFor func(subject string) string

	// Find reports the occurrences of the condition in the status of nodes. It is nil if a status
	// does not reveal the condition.
	Find Finder
	// Sampled is true if package history raises the condition from its samples.
	Sampled bool
	// Linger is how long a sampled event, such as an eviction, is still reported after it happened.
	// It is zero for a sampled state, such as a stalled link.
	Linger time.Duration
	// Harmful is true if even a single, brief occurrence of the sampled event has given clients
	// wrong answers.
	Harmful bool

	// Advisory is true if the cluster still counts as healthy with this condition. Any other
	// condition above OK makes lateral status fail.
	Advisory bool
	// Grace is how long a sampled state must last before it makes the cluster unhealthy. Until then
	// it is only a warning, because a busy host can cause the state briefly.
	Grace time.Duration
	// Relative is true if the condition depends on the observer, as a missing link does. Each host
	// detects it for itself, and leaves it out of its Report.
	Relative bool
	// OneCause is true if all hosts that report the condition are describing the same fact, even if
	// their sentences differ. Status.Distinct then lists the condition once.
	OneCause bool

	// Unready is set to one of cache.ReasonNames if the condition makes its node unready.
	Unready string
	// Fault is true if the condition makes the mesh incomplete. Code then becomes the Kind of the
	// cache.Fault.
	Fault bool
	// Unsettled is true if the condition makes the command lateral mesh fail even though Fault is
	// false. Scripts wait for that command to pass before they stop a host.
	Unsettled bool

	// Delay is how long the condition must last before its Prometheus alert fires. All other
	// outputs show the condition immediately.
	Delay time.Duration
	// UsualAtStart is how long a Fault may last while the hosts of a new cluster start and find
	// each other. The log reports it as an error only after this time.
	UsualAtStart time.Duration
	// AlertName is the name of the Prometheus alert. The default is derived from Code, as
	// LateralMemoryLow is from memory-low.
	AlertName string
	// Check is the lateral doctor check that lists the condition. The default is "health".
	Check string

	// obstacle is true if the condition is a reason why its node serves no database, such as the
	// lack of a quorum; see cache.OrderStatus.Obstacle.
	obstacle bool
	// brief is true if Find needs only the few status fields that a readiness check collects. See
	// BriefStatusSuffices.
	brief bool
}

// A Level is a severity. Its numeric value is the exit status of lateral doctor.
type Level int

// The levels.
const (
	OK Level = iota // not a problem, but worth knowing
	Warning
	Failure
)

// Fails reports whether the condition makes a cluster unhealthy, once its Grace is over.
func (c *Condition) Fails() bool { return c.Level > OK && !c.Advisory }

// HasAlert reports whether Prometheus has a rule for the condition. A condition that leaves the
// cluster healthy has a rule only if its row gives a Delay or an AlertName.
func (c *Condition) HasAlert() bool { return c.Fails() || c.Delay > 0 || c.AlertName != "" }

// IsBriefEvent reports whether a single occurrence of the sampled event raises the alert. Such an
// event may be over before Prometheus scrapes the node.
func (c *Condition) IsBriefEvent() bool { return c.Linger > 0 && c.Delay == 0 && c.HasAlert() }

// Lookup returns the condition with the given code. For an unknown code, which a newer peer may
// send, it returns an empty condition.
func Lookup(code string) *Condition {
	for _, c := range Conditions {
		if c.Code == code {
			return c
		}
	}
	return &unknownCondition
}

var unknownCondition Condition
