// SPDX-License-Identifier: Apache-2.0

package health

import (
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

// A Report is one host's contribution to a Status: what only that host knows about itself. Peers
// exchange reports as JSON.
type Report struct {
	Host         Host                     `json:"host"`
	Backup       *Backup                  `json:"backup,omitempty"`
	Delays       map[string]time.Duration `json:"delays,omitempty"` // the delay of its link to each peer
	Problems     []Problem                `json:"problems,omitempty"`
	Warnings     []Problem                `json:"warnings,omitempty"`
	BlockedPeers []cache.BlockedPeer      `json:"blocked_peers,omitempty"`
}

// ReportOf builds a node's report from its status. reasons says why the node is unready. It is a
// parameter because a service may know more reasons than Reasons returns.
func ReportOf(n *cache.Status, reasons []cache.Reason) Report {
	r := Report{BlockedPeers: n.Access.BlockedPeers, Host: Host{Name: nodeName(n), State: StateReady, Phase: ownPhase(n), Reported: true, Version: n.Version,
		Memory: n.Memory.Used(), MemoryLimit: n.Memory.DataLimit}}
	if n.Order != nil {
		r.Host.Light = n.Order.Light
	}
	for i := range n.Regions {
		r.Host.Keys += n.Regions[i].Elements
	}
	// Leave out two kinds of conditions. Relative conditions depend on the observer, so each host
	// detects them for itself. The conditions that make the node unready (brief) are added from the
	// reasons argument below.
	for _, p := range Of(*n).Select(func(c *Condition) bool { return !c.Relative && !c.brief }) {
		r.Add(ForAllDatabases(n, p))
	}
	for _, reason := range reasons {
		r.addReason(n, reason)
	}
	if b := n.Backup; b != nil && !b.Last.IsZero() {
		r.Backup = &Backup{At: b.Last.UTC(), Host: r.Host.Name, File: b.File, Bytes: b.Bytes}
	}
	r.Host.OnDisk = keepsAllOnDisk(n) && !HasCode(r.Warnings, Volatile)
	return r
}

// ForAllDatabases rewords a problem of the node n if it means that replication blocks all writes. Every
// database reports that same problem, so the result has no subject, and equal results can be merged.
func ForAllDatabases(n *cache.Status, p Problem) Problem {
	if p.Code == cache.FaultUnwritable && n.Order != nil && p.Value == n.Order.Problem {
		p.Subject, p.Region, p.Text, p.Why = "", "", p.Value, "all databases refuse writes"
	}
	return p
}

func nodeName(n *cache.Status) string { return n.Host + "/" + n.Service }

// HasCode reports whether list contains a problem with the given code.
func HasCode(list []Problem, code string) bool {
	return slices.ContainsFunc(list, func(p Problem) bool { return p.Code == code })
}

// Add appends p to r.Problems, or to r.Warnings if its condition is advisory or still within its
// grace period. A problem of level OK is ignored. This
// is the only place that decides which conditions make a cluster unhealthy.
func (r *Report) Add(p Problem) {
	switch c := p.Condition(); {
	case p.Level == OK:
	case c.Advisory, p.Lasted < c.Grace:
		p.Level = Warning
		r.Warnings = append(r.Warnings, p)
	default:
		r.Problems = append(r.Problems, p)
	}
}

// addReason marks the host as unready, and adds a problem for the reason. Regions that are unready
// for the same reason share one problem.
func (r *Report) addReason(n *cache.Status, reason cache.Reason) {
	r.Host.State = StateUnready
	text := textfmt.Host(r.Host.Name) + " is not ready: " + reason.Why
	if slices.ContainsFunc(r.Problems, func(p Problem) bool { return p.Text == text || p.LocalText == reason.Why }) {
		return
	}
	// If a problem such as the lack of a quorum already explains why the databases are unready, the
	// reason becomes a detail of that problem.
	for i := range r.Problems {
		if p := &r.Problems[i]; p.Condition().obstacle && reason.Name == cache.ReasonRegion {
			p.Details = []string{reason.Why}
			return
		}
	}
	for _, c := range Conditions {
		if c.brief && c.Unready == reason.Name {
			r.Add(c.Describe(Problem{Host: n.Host, Service: n.Service, Subject: r.Host.Name, Region: reason.Region, Text: text}))
		}
	}
}

// keepsAllOnDisk reports whether the node persists all of its replicated regions and Redis
// databases, and has no disk problems. Other regions do not count, because their elements can be reloaded from a
// source.
func keepsAllOnDisk(n *cache.Status) bool {
	disk := n.Persistence
	if disk == nil || len(disk.Problems) > 0 {
		return false
	}
	return !slices.ContainsFunc(n.Regions, func(r cache.RegionStatus) bool {
		mode := coherence.Mode(r.Mode)
		return !slices.Contains(disk.Regions, r.Region) &&
			(mode.Replicated() || (mode == coherence.Local && slices.Contains(slices.Collect(maps.Values(n.Databases)), r.Region)))
	})
}

// NounsOf chooses the terminology for messages. It returns the Redis terms (host, database) if the
// nodes have only the plain databases of lateral run, and the JCS terms (node, region) otherwise.
func NounsOf(nodes ...cache.Status) textfmt.Nouns {
	ofJCS := func(n cache.Status) bool {
		declared := func(r cache.RegionStatus) bool { return !IsPlainDatabase(r.Region, r.Mode) }
		return len(n.Regions) == 0 || slices.ContainsFunc(n.Regions, declared)
	}
	if len(nodes) == 0 || slices.ContainsFunc(nodes, ofJCS) {
		return textfmt.JCS
	}
	return textfmt.Redis
}

// IsPlainDatabase reports whether a region is a Redis database in the default mode, as it would be
// without a JCS file.
func IsPlainDatabase(region, mode string) bool {
	return textfmt.IsDatabase(region) && coherence.Mode(mode).IsDatabase()
}
