// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"strings"

	"lateral/cache"
	"lateral/internal/base/textfmt"
)

// A Problem is one occurrence of a condition. A Finder sets the facts. It sets Text, Why or Remedy
// only if the wording depends on them; otherwise these come from the row.
type Problem struct {
	Code    string `json:"code"`
	Level   Level  `json:"level"`
	Host    string `json:"host,omitempty"` // with Service, the node that has it
	Service string `json:"service,omitempty"`
	Region  string `json:"region,omitempty"`
	Key     string `json:"key,omitempty"`     // of a setting, or what else tells problems of one subject apart
	Subject string `json:"subject,omitempty"` // by default the region, or else the node
	Value   string `json:"-"`

	Text    string   `json:"text"`
	Why     string   `json:"why,omitempty"`
	Remedy  string   `json:"remedy,omitempty"` // an indented line is a command
	Details []string `json:"details,omitempty"`
	Hosts   []string `json:"hosts,omitempty"`   // in a Status, those that report it
	Because string   `json:"because,omitempty"` // the code of another problem, which explains this one

	// These are for lateral doctor, which reports on one host.
	LocalText string   `json:"-"` // Text without the name of that host
	About     []string `json:"-"` // see doctor.Finding
	Elsewhere bool     `json:"-"` // it can be mended on another host only
}

// Condition returns the row of the problem.
func (p *Problem) Condition() *Condition { return Lookup(p.Code) }

// ID stays the same while the figures in the text change.
func (p *Problem) ID() string {
	return strings.Join([]string{p.Code, p.Host, p.Service, p.Subject, p.Key}, "|")
}

// RemedyLine returns the remedy in one line.
func (p *Problem) RemedyLine() string {
	return strings.ReplaceAll(strings.ReplaceAll(p.Remedy, "\n    ", " "), "\n", "; ")
}

// Describe completes a problem with the code, severity and texts of its condition.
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
	if textfmt.IsDatabase(p.Subject) {
		p.Remedy = cmp.Or(p.Remedy, p.expand(c.RedisRemedy, node))
	}
	if c.RemedyFor != nil {
		p.Remedy = cmp.Or(p.Remedy, p.expand(c.RemedyFor(p.Subject), node))
	}
	p.Remedy = cmp.Or(p.Remedy, p.expand(c.Remedy, node))
	return p
}

// expand fills in a template in one pass, so braces in names stay as they are.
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
		word = textfmt.Quoted(p.Subject)
	case "hostarg":
		word = textfmt.Quoted(textfmt.Host(p.Subject))
	case "number":
		word = textfmt.Quoted(textfmt.Number(p.Subject))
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

// A Finder reports each occurrence of a condition.
type Finder func(c *Cluster, report func(Problem))

// EachNode makes a Finder that examines one node at a time.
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

// EachRegion makes a Finder that examines each region of each node.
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

// EachEndpoint makes a Finder that examines each endpoint of each node.
func EachEndpoint(find func(e *cache.EndpointStatus, report func(Problem))) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		for i := range n.Endpoints {
			find(&n.Endpoints[i], report)
		}
	})
}
