// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"math"
	"net"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

const hostsUnsaved = "hosts-unsaved"

func lacksSavedHosts(r Report) bool {
	return HasCode(r.Problems, hostsUnsaved) || HasCode(r.Warnings, hostsUnsaved)
}

// survivalOf returns the failures that all of a node's regions survive. The weakest region
// determines the result.
func survivalOf(n *cache.Status, hosts []Host, reports ...Report) Survival {
	if source := n.Access.ImportSource; source != "" {
		return Survival{Text: []string{"It survives nothing that " + source + " does not, because that server has the keys."}}
	}
	s := Survival{Hosts: math.MaxInt, Split: true}
	listed := n.Order != nil // the databases follow the failover rules of a member list
	if listed {
		s.limitTo(databaseSurvival(n.Order))
	}
	// A replicated region survives the loss of as many hosts as it has other replicas.
	var replicas []int
	for i := range n.Regions {
		mode := coherence.Mode(n.Regions[i].Mode)
		if mode.Replicated() && (!mode.IsDatabase() || !listed) {
			replicas = append(replicas, otherHostsWith(n, n.Regions[i].Region))
		}
	}
	if len(replicas) > 0 {
		s.limitTo(replicasSurvive(slices.Min(replicas)))
	}
	if len(s.Text) == 0 {
		s.Hosts = otherHostsWith(n, "")
		s.Text = []string{"Regions that only cache survive the loss of any other host."}
	}
	// Surviving a restart of all hosts needs at least one host with complete, up-to-date files.
	s.Restart = slices.ContainsFunc(hosts, func(h Host) bool {
		outsider := listed && h.Role == "peer" // not in the member list, such as a removed host with outdated files
		return h.OnDisk && !outsider && h.Role != "witness" && h.Role != "light" && h.State != cache.HostBehind && h.State != cache.HostRefused
	})
	switch {
	// Without a primary, this host's files may be outdated, and it knows nothing about the files of
	// the other hosts.
	case listed && primaryOf(n.Order) == "":
		s.Restart = false
	case !s.Restart && onlyCaches(n): // a cache is not expected to survive a restart
	case !s.Restart:
		s.Text = append(s.Text, "It does not survive a restart of all hosts: none is known to have all data on a disk.")
	case listed && !votesOf(n.Order).canStoreMajority():
		s.Restart = false
		s.Text = append(s.Text, "After a restart of all hosts, clients wait for lateral takeover: too few hosts can store a vote.")
	// One of at most two voters cannot save the member list. After a restart, that host would read
	// an outdated list, and might start serving alone.
	case listed && votesOf(n.Order).all <= 2 && slices.ContainsFunc(reports, lacksSavedHosts):
		s.Restart = false
		s.Text = append(s.Text, "A restart of all hosts may lose writes: one of them cannot write the list of hosts.")
	default:
		s.Text = append(s.Text, "It survives a restart of all hosts.")
	}
	return s
}

// onlyCaches reports whether a node has only cache regions, and keeps none of them in files.
func onlyCaches(n *cache.Status) bool {
	return n.Order == nil && n.Persistence == nil && len(n.Databases) == 0
}

// limitTo reduces s to the failures that both s and o survive, and adds o's sentences.
func (s *Survival) limitTo(o Survival) {
	s.Hosts, s.Split, s.Restart = min(s.Hosts, o.Hosts), s.Split && o.Split, s.Restart && o.Restart
	for _, text := range o.Text {
		if !slices.Contains(s.Text, text) {
			s.Text = append(s.Text, text)
		}
	}
}

// voteCounts counts the voters in the member list: all voters, the missing voters, and the present
// voters that cannot write their vote to disk (unstored).
type voteCounts struct{ all, missing, unstored int }

func votesOf(o *cache.OrderStatus) (v voteCounts) {
	for _, h := range o.Hosts {
		if !h.Votes {
			continue
		}
		v.all++
		switch {
		case h.State == cache.HostMissing:
			v.missing++
		case h.CannotVote:
			v.unstored++
		}
	}
	return v
}

// upcomingVotes counts the voters that the primary is about to appoint. Hosts that have stopped get
// their votes back as soon as the running hosts outnumber them, so the return of one host can use up
// the spare votes.
func upcomingVotes(o *cache.OrderStatus) voteCounts {
	permanent, running := 0, 0
	for _, h := range o.Hosts {
		if h.Ephemeral {
			continue
		}
		permanent++
		if h.State != cache.HostMissing {
			running++
		}
	}
	votes, all := votesOf(o), cache.MaxVotes(permanent, running)
	if all > votes.all {
		votes.all, votes.missing = all, max(all-running, 0)
	}
	return votes
}

// spare returns how many more voters can fail without losing the quorum. It is negative if the
// quorum is already lost.
func (v voteCounts) spare() int { return v.all - v.missing - v.unstored - v.all/2 - 1 }

// canStoreMajority returns false if some voters cannot write their vote to disk, and the remaining
// voters are not a quorum.
func (v voteCounts) canStoreMajority() bool { return v.unstored == 0 || v.spare() >= 0 }

// primaryOf returns the name of this host's primary, or "" if the host has no working primary.
func primaryOf(o *cache.OrderStatus) string {
	i := slices.IndexFunc(o.Hosts, func(h cache.HostStatus) bool { return h.Primary && h.State == cache.HostCurrent })
	if i < 0 || o.Obstacle != "" {
		return ""
	}
	return textfmt.Host(o.Hosts[i].Name)
}

// databaseSurvival works out which failures the databases survive. It must match the failover rules
// in package replication/view.
func databaseSurvival(o *cache.OrderStatus) Survival {
	votes := votesOf(o)
	// copies counts the in-sync replicas including the primary, and heirs the replicas that could
	// become primary. badDisks counts the copies whose disks cannot store writes.
	copies, heirs, badDisks, primary := 0, 0, 0, primaryOf(o)
	for _, h := range o.Hosts {
		if h.State == cache.HostCurrent && !h.Witness {
			copies++
			if h.CannotStore {
				badDisks++
			}
			if !h.Primary && (h.Votes || !h.Ephemeral) {
				heirs++
			}
		}
	}
	// A host that has no member list yet promises nothing.
	s := Survival{Split: len(o.Hosts) > 0}
	var text string
	switch spare := min(heirs, votes.spare(), upcomingVotes(o).spare()); {
	case primary == "":
		text = "This host has no primary, so it cannot tell which failures the cluster survives."
	case len(o.Hosts) == 1:
		text = "It does not survive the loss of this host; lateral invite adds another."
	case copies == 1:
		text = "It does not survive the loss of " + primary + ", because no replica is in sync."
	case spare > 0:
		s.Hosts, text = spare, "It survives the loss of any "+textfmt.Count(spare, "host")+", with every acknowledged write."
	case votes.all > 2 && heirs > 0:
		text = "The data survives the loss of a host, but the quorum does not: clients would wait for lateral takeover."
	case o.SQLWitness != nil && o.SQLWitness.Used:
		s.Hosts, text = survivalWithSQLWitness(o.SQLWitness)
	default:
		text = "The data survives the loss of a host, but if " + primary + " stops responding, clients wait for lateral takeover."
	}
	// Writes need an in-sync host with a working disk.
	if writable := max(heirs-badDisks, 0); writable < s.Hosts {
		text = "The data survives the loss of " + textfmt.Count(s.Hosts, "host") + ", but writes may then be refused, because a disk cannot store them."
		s.Hosts = writable
	}
	// min-replicas-to-write can stop writes before the data itself is at risk.
	if writable := max(copies-1-o.MinReplicas, 0); writable < s.Hosts {
		text = fmt.Sprintf("The data survives the loss of %s, but writes are refused with fewer than %s (min-replicas-to-write).",
			textfmt.Count(s.Hosts, "host"), textfmt.Count(o.MinReplicas, "in-sync replica"))
		s.Hosts = writable
	}
	s.Text = []string{text}
	if len(o.Hosts) > 1 {
		s.Text = append(s.Text, "It survives a network partition: at most one side accepts writes.")
	}
	if text := WitnessText(o); text != "" {
		s.Text = append(s.Text, text)
	}
	return s
}

func replicasSurvive(others int) Survival {
	if others == 0 {
		return Survival{Text: []string{"Replicated regions do not all survive the loss of this host."}}
	}
	return Survival{Hosts: others, Text: []string{
		"Replicated regions survive the loss of " + textfmt.Count(others, "host") + ", except for writes that are still in transit.",
		"In a network partition both sides accept writes to them, and the later write of each key wins."}}
}

// otherHostsWith counts the other machines that have a working link to n and share region with it.
// If region is "", it counts all linked machines.
func otherHostsWith(n *cache.Status, region string) int {
	hosts := map[string]bool{}
	for _, e := range n.Endpoints {
		for _, l := range e.Links {
			shares := region == "" || slices.Contains(l.Regions, region)
			local, _, _ := net.SplitHostPort(l.Local)
			here := l.To.Host == n.Host || (l.Protocol != "mesh" && l.To.Host == local) // a Java node's Host is its IP address
			if shares && !here && l.Trouble == "" {
				hosts[l.To.Host] = true
			}
		}
	}
	return len(hosts)
}
