// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"math"
	"net"
	"slices"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
)

const hostsUnsaved = "hosts-unsaved"

func lacksSavedHosts(r Report) bool {
	return HasCode(r.Problems, hostsUnsaved) || HasCode(r.Warnings, hostsUnsaved)
}

// survivalOf returns what the weakest of a node's regions survives.
func survivalOf(n *cache.Status, hosts []Host, reports ...Report) Survival {
	s := Survival{Hosts: math.MaxInt, Split: true}
	// Only c582e3b has a primary without a list of hosts, and its ordered regions merge.
	listed := n.Order != nil && (len(n.Order.Hosts) > 0 || n.Order.Primary == "")
	if listed {
		s.limitTo(databaseSurvival(n.Order))
	}
	for _, x := range ExactRegions([]cache.Status{*n}) {
		s.limitTo(Survival{Hosts: x.SurvivesHosts, Split: true, Text: []string{"The " + x.Summary() + "."}})
	}
	var replicas []int
	for i := range n.Regions {
		mode := coherence.Mode(n.Regions[i].Mode)
		if mode.Replicated() && (mode != coherence.Ordered || !listed) {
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
	s.Restart = slices.ContainsFunc(hosts, func(h Host) bool {
		outsider := listed && h.Role == "peer" // such as a removed host, whose files are outdated
		return h.OnDisk && !outsider && h.Role != "witness" && h.Role != "light" && h.State != cache.HostBehind && h.State != cache.HostRefused
	})
	switch {
	case listed && primaryOf(n.Order) == "": // its own files may be outdated, and it knows nothing of the others'
		s.Restart = false
	case !s.Restart:
		s.Text = append(s.Text, "It does not survive a restart of all hosts: none is known to have all data on a disk.")
	case listed && !votesOf(n.Order).canStoreMajority():
		s.Restart = false
		s.Text = append(s.Text, "After a restart of all hosts, clients wait for lateral takeover: too few hosts can store a vote.")
	case listed && votesOf(n.Order).all <= 2 && slices.ContainsFunc(reports, lacksSavedHosts): // an older list may let that host start alone
		s.Restart = false
		s.Text = append(s.Text, "A restart of all hosts may lose writes: one of them cannot write the list of hosts.")
	default:
		s.Text = append(s.Text, "It survives a restart of all hosts.")
	}
	return s
}

func (s *Survival) limitTo(o Survival) {
	s.Hosts, s.Split, s.Restart = min(s.Hosts, o.Hosts), s.Split && o.Split, s.Restart && o.Restart
	for _, text := range o.Text {
		if !slices.Contains(s.Text, text) {
			s.Text = append(s.Text, text)
		}
	}
}

// voteCounts counts those of the list of hosts.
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

// spare returns how many more hosts may fail before the majority is lost. It is negative after that.
func (v voteCounts) spare() int { return v.all - v.missing - v.unstored - v.all/2 - 1 }

func (v voteCounts) canStoreMajority() bool { return v.unstored == 0 || v.spare() >= 0 }

// primaryOf returns the name of the primary that a host follows, or "".
func primaryOf(o *cache.OrderStatus) string {
	i := slices.IndexFunc(o.Hosts, func(h cache.HostStatus) bool { return h.Primary && h.State == cache.HostCurrent })
	if i < 0 || o.Obstacle != "" {
		return ""
	}
	return textfmt.Host(o.Hosts[i].Name)
}

// databaseSurvival follows the rules of package replication/view.
func databaseSurvival(o *cache.OrderStatus) Survival {
	votes := votesOf(o)
	copies, heirs, primary := 0, 0, primaryOf(o)
	for _, h := range o.Hosts {
		if h.State == cache.HostCurrent && !h.Witness {
			copies++
			if !h.Primary && (h.Votes || !h.Ephemeral) {
				heirs++
			}
		}
	}
	s := Survival{Split: o.TakeoverAfter == 0 && len(o.Hosts) > 0} // without a list, it does not know the time
	var text string
	switch spare := min(heirs, votes.spare()); {
	case primary == "":
		text = "This host follows no primary, so it cannot tell which failures the others survive."
	case len(o.Hosts) == 1:
		text = "It does not survive the loss of this host; lateral invite adds another."
	case copies == 1:
		text = "It does not survive the loss of " + primary + ", which has the only current copy."
	case spare > 0:
		s.Hosts, text = spare, "It survives the loss of any "+textfmt.Count(spare, "host")+", with every answered write."
	case votes.all > 2 && heirs > 0:
		text = "The data survives the loss of a host, but the majority does not: clients would wait for lateral takeover."
	case o.TakeoverAfter > 0 && heirs > 0 && votes.all-votes.missing > 1: // an ephemeral copy has no vote, and does not take over
		s.Hosts, text = 1, fmt.Sprintf("It survives the loss of either host. If %s falls silent, clients wait for %v.", primary, o.TakeoverAfter)
	default:
		text = "The data survives the loss of a host, but if " + primary + " falls silent, clients wait for lateral takeover."
	}
	if writable := max(copies-1-o.MinReplicas, 0); writable < s.Hosts {
		text = fmt.Sprintf("The data survives the loss of %s, but with fewer than %d copies writes are refused (min-replicas-to-write).",
			textfmt.Count(s.Hosts, "host"), o.MinReplicas+1)
		s.Hosts = writable
	}
	s.Text = []string{text}
	switch {
	case o.TakeoverAfter != 0:
		s.Text = append(s.Text, fmt.Sprintf("A network split of over %v costs the writes of one side; a witness or a third host with all keys prevents that.", o.TakeoverAfter))
	case len(o.Hosts) > 1:
		s.Text = append(s.Text, "It survives a network split: at most one side goes on.")
	}
	return s
}

func replicasSurvive(others int) Survival {
	if others == 0 {
		return Survival{Text: []string{"Replicated regions do not all survive the loss of this host."}}
	}
	return Survival{Hosts: others, Text: []string{
		"Replicated regions survive the loss of " + textfmt.Count(others, "host") + ", but for writes that are still on their way.",
		"In a network split both sides write to them, and the later write of each key wins."}}
}

// otherHostsWith counts the other machines that share a region with a node, or with "" are linked at all.
func otherHostsWith(n *cache.Status, region string) int {
	hosts := map[string]bool{}
	for _, e := range n.Endpoints {
		for _, l := range e.Links {
			shares := region == "" || slices.Contains(l.Regions, region)
			local, _, _ := net.SplitHostPort(l.Local)
			here := l.To.Host == n.Host || (l.Protocol != "mesh" && l.To.Host == local) // a Java node has its address as its host
			if shares && !here && l.Trouble == "" {
				hosts[l.To.Host] = true
			}
		}
	}
	return len(hosts)
}
