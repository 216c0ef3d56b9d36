// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// A Problem is one occurrence of a condition. A Finder fills in the facts, such as Subject and
// Value, and Condition.Describe generates the texts from the condition's templates. A Finder sets
// Text, Why or Remedy itself only if the wording depends on the facts.
type Problem struct {
	Code    string `json:"code"`
	Level   Level  `json:"level"`
	Host    string `json:"host,omitempty"` // Host and Service identify the node that has the problem
	Service string `json:"service,omitempty"`
	Region  string `json:"region,omitempty"`
	// Key distinguishes problems that have the same code and subject. It is, for example, the name
	// of a setting.
	Key     string `json:"key,omitempty"`
	Subject string `json:"subject,omitempty"` // defaults to the region, or else the node
	Value   string `json:"-"`
	// Lasted is how long the problem has existed, if that is known. See Condition.Grace.
	Lasted time.Duration `json:"lasted_ns,omitempty"`

	Text    string   `json:"text"`
	Why     string   `json:"why,omitempty"`
	Remedy  string   `json:"remedy,omitempty"` // an indented line is a command
	Details []string `json:"details,omitempty"`
	Hosts   []string `json:"hosts,omitempty"` // in a Status, the hosts that report the problem

	// About lists the hosts or addresses concerned. lateral doctor matches them with the causes that it finds.
	About     []string `json:"about,omitempty"`
	Elsewhere bool     `json:"elsewhere,omitempty"` // the problem can be fixed only on another host
	LocalText string   `json:"-"`                   // Text without the host's name, for the readiness check
}

// Condition returns the condition that p is an occurrence of.
func (p *Problem) Condition() *Condition { return Lookup(p.Code) }

// ID returns an identifier for the problem that stays the same while the numbers in its text
// change.
func (p *Problem) ID() string {
	return strings.Join([]string{p.Code, p.Host, p.Service, p.Subject, p.Key}, "|")
}

// RemedyLine returns the remedy in one line.
func (p *Problem) RemedyLine() string {
	return strings.ReplaceAll(strings.ReplaceAll(p.Remedy, "\n    ", " "), "\n", "; ")
}

// Describe returns p with the code and severity of c, and with any empty texts generated from c's
// templates.
func (c *Condition) Describe(p Problem) Problem {
	process := p.Host + "/" + p.Service
	node := textfmt.Host(process)
	p.Code, p.Level = c.Code, c.Level
	if p.Service != "" {
		p.Subject = cmp.Or(p.Subject, p.Region, process)
	}
	p.LocalText = cmp.Or(p.LocalText, p.Text, p.expand(c.Sentence, p.Service))
	p.Text = cmp.Or(p.Text, p.expand(c.Sentence, node))
	p.Why = cmp.Or(p.Why, p.expand(c.Why, node))
	// The first remedy that is not empty wins: the Finder's, RedisRemedy, RemedyFor, and then
	// Remedy.
	if textfmt.IsDatabase(p.Subject) {
		p.Remedy = cmp.Or(p.Remedy, p.expand(c.RedisRemedy, node))
	}
	if c.RemedyFor != nil {
		p.Remedy = cmp.Or(p.Remedy, p.expand(c.RemedyFor(p.Subject), node))
	}
	p.Remedy = cmp.Or(p.Remedy, p.expand(c.Remedy, node))
	return p
}

// expand replaces the placeholders in template; see Condition.Sentence. Substituted text is not
// scanned again, so braces in a name are left alone.
func (p *Problem) expand(template, node string) string {
	before, rest, found := strings.Cut(template, "{")
	if !found {
		return template
	}
	name, rest, _ := strings.Cut(rest, "}")
	var word string
	switch name {
	case "subject":
		word = textfmt.Host(p.Subject)
	case "arg":
		word = textfmt.ShellQuote(p.Subject)
	case "hostarg":
		word = textfmt.ShellQuote(textfmt.Host(p.Subject))
	case "number":
		word = textfmt.ShellQuote(textfmt.DatabaseNumber(p.Subject))
	case "value":
		word = p.Value
	case "region":
		word = textfmt.Region(cmp.Or(p.Region, p.Subject))
	case "service":
		word = p.Service
	case "node":
		word = node
	default:
		word = "{" + name + "}"
	}
	return before + word + p.expand(rest, node)
}

// A Finder calls report for each occurrence of a condition in c.
type Finder func(c *Cluster, report func(Problem))

// EachNode returns a Finder that calls find for each node, and sets Host and Service in the
// reported problems.
func EachNode(find func(n *cache.Status, report func(Problem))) Finder {
	return func(c *Cluster, report func(Problem)) {
		for i := range c.Nodes {
			n := &c.Nodes[i]
			find(n, func(p Problem) {
				p.Host, p.Service = n.Host, n.Service
				report(p)
			})
		}
	}
}

// EachRegion returns a Finder that calls find for each region of each node, and sets Region in the
// reported problems.
func EachRegion(find func(r *cache.RegionStatus, report func(Problem))) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		var r *cache.RegionStatus
		inRegion := func(p Problem) {
			p.Region, p.Subject = r.Region, cmp.Or(p.Subject, r.Region)
			report(p)
		}
		for i := range n.Regions {
			r = &n.Regions[i]
			find(r, inRegion)
		}
	})
}

// EachEndpoint returns a Finder that calls find for each endpoint of each node.
func EachEndpoint(find func(e *cache.EndpointStatus, report func(Problem))) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		for i := range n.Endpoints {
			find(&n.Endpoints[i], report)
		}
	})
}
