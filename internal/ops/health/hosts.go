// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Codes of conditions about the hosts in the member list.
const (
	HostMissing  = "host-missing"
	TooFewCopies = "too-few-copies"
	HostBehind   = "host-behind"
	HostSlow     = "host-slow"

	hostRemoved     = "host-removed"
	removedHostRuns = "removed-host-runs"
)

const (
	obstacleWhy          = "the host is not ready, and serves no data"
	rejoinDivergedRemedy = "join that host again. Its data is moved to a backup directory, which lateral restore lists as before-join. On that host:\n    lateral join --again"
	putBackRemedy        = "if the lost state directory still exists, as on a disk that is not mounted, stop Lateral on its host, put the directory back, and start Lateral. "
	// removeRemedy must be followed by the host's name or ID.
	removeRemedy = "If it is gone for good, on a ready host:\n    lateral remove "
)

var hostConditions = []*Condition{
	{
		Code: HostMissing, Level: Failure, Relative: true, Topic: TopicMesh, Headline: "Host down", Fault: true, Delay: 2 * time.Minute,
		Sentence: "host {subject} is {value}",
		Why:      "the cluster has one replica or vote less, and may not survive another failure",
		Remedy:   "start the host, or restore its network. " + removeRemedy + "{hostarg}",
		Find:     findMissingHosts,
	},
	{
		Code: HostBehind, Level: Warning, Relative: true, Topic: TopicAgreement, Headline: "Host syncing", Unsettled: true, Delay: 10 * time.Minute,
		Sentence: "host {subject} is {value}",
		Why:      "the host does not have the latest writes, so it cannot become the primary until it has caught up",
		Remedy:   "wait; if the host does not catch up, run lateral doctor on {subject}, and check its CPU, memory and network; lateral doctor --cluster finds an MTU that drops large packets",
		Find:     findSyncingHosts,
	},
	{
		Code: HostSlow, Level: Warning, Relative: true, Topic: TopicSpeed, Headline: "Host slow", Delay: 2 * time.Minute,
		Sentence: "host {subject} is slow",
		Why:      "the clients of that host wait. Writes continue without it if another replica responds promptly, and otherwise they wait too",
		Remedy:   "check the CPU load and quota, swap, disk and network of {subject}; the host is ready again once it has responded promptly for a while",
		Find:     hostsMatching(func(h cache.HostStatus) bool { return h.Slow }),
	},
	{
		Code: "light-unleased", Level: Warning, Advisory: true, Topic: TopicSpeed, Headline: "No local reads", Delay: 5 * time.Minute,
		Sentence: "{node} sends all its reads to the primary",
		Why:      "a light host caches no keys while it is slow, while the cluster has a node that merges writes, or while the primary cannot write the list of hosts",
		Remedy:   "unless the host is slow, give the databases Mode=ordered on all nodes, and check the primary's disk",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if o := n.Order; o != nil && o.Light != nil && !o.Light.Leased && o.Primary != "" {
				report(Problem{})
			}
		}),
	},
	{
		Code: "host-unadmitted", Level: Failure, Topic: TopicMesh, Headline: "Not admitted", Fault: true, Delay: 2 * time.Minute, UsualAtStart: 2 * time.Minute,
		Sentence: "{node} has not reached the cluster that invited it",
		Why:      obstacleWhy,
		Remedy:   "start the other hosts, and open the firewall between them. If their addresses have changed, join with a new invitation from lateral invite. If the cluster is gone for good:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleUnadmitted), obstacle: true,
	},
	{
		Code: "host-refused", Level: Failure, Topic: TopicMesh, Headline: "Host refused", Fault: true, Delay: time.Minute,
		Sentence: "{node} is refused: {value}",
		Why:      obstacleWhy,
		Remedy:   "give the host the same maxmemory as the other hosts, and restart it. Or make it a light host, which keeps only the keys that it reads: run lateral leave, and join with --light",
		Find:     obstacleIs(cache.ObstacleRefused), obstacle: true,
	},
	{
		Code: hostRemoved, Level: Failure, Topic: TopicMesh, Headline: "Host removed", Fault: true, Delay: time.Minute,
		Sentence: "{node} was removed from its cluster; lateral join --force with a new invitation brings it back, or lateral join --again if the secret was kept",
		Why:      obstacleWhy,
		Remedy:   "on that host, run lateral join --force with a new invitation, or lateral leave to use it for something else",
		Find:     obstacleIs(cache.ObstacleRemoved), obstacle: true,
	},
	{
		Code: removedHostRuns, Level: Warning, Relative: true, Advisory: true, Topic: TopicMesh, Headline: "Removed host runs", Delay: 5 * time.Minute,
		Sentence: "host {subject} was removed from the cluster, but is still running",
		Why:      "applications that still use that host get errors",
		Remedy:   "on that host, run lateral join --again to bring it back, or lateral leave to use it for something else",
		Find:     eachHostName(func(o *cache.OrderStatus) []string { return o.RemovedHosts }),
	},
	{
		Code: "host-diverged", Level: Failure, Topic: TopicLoss, Headline: "Host diverged", Fault: true, Delay: time.Minute,
		Sentence: "{node} has writes that its cluster lacks, and keeps them in its data directory",
		Why:      obstacleWhy,
		Remedy:   rejoinDivergedRemedy,
		Find:     obstacleIs(cache.ObstacleDiverged), obstacle: true,
	},
	{
		Code: "diverged-host-runs", Level: Failure, Relative: true, Topic: TopicLoss, Headline: "Host diverged", Delay: time.Minute,
		Sentence: "host {subject} has returned with writes that the cluster lacks",
		Why:      "the cluster has continued without those writes, and that host serves no clients",
		Remedy:   rejoinDivergedRemedy,
		Find:     eachHostName(func(o *cache.OrderStatus) []string { return o.DivergedHosts }),
	},
	{
		Code: "rival-cluster", Level: Failure, Relative: true, Topic: TopicLoss, Headline: "Two clusters", Fault: true, Delay: time.Minute,
		Sentence: "host {subject} serves a second cluster, because both sides of a partition have taken over",
		Why:      "the clients of the two sides see different data, and can both get the same lock",
		Remedy: "choose the side whose data to give up, and run lateral leave on all but one of its hosts. This moves the last host's data " +
			"to a backup directory, and joins it to the other side:\n    lateral join --again",
		Find: eachHostName(func(o *cache.OrderStatus) []string { return o.RivalHosts }),
	},
	{
		Code: "host-outdated", Level: Failure, Topic: TopicMesh, Headline: "Host outdated", Fault: true, Delay: time.Minute,
		Sentence: "{node} is outdated, and waits for the hosts that continued without it",
		Why:      obstacleWhy,
		Remedy:   "start the other hosts. If their data is gone for good:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleOutdated), obstacle: true,
	},
	{
		Code: "host-lacks-writes", Level: Failure, Topic: TopicMesh, Headline: "Files behind", Fault: true, Delay: time.Minute,
		Sentence: "{node} has started from files that lack writes, and waits for the hosts that may have them",
		Why:      obstacleWhy,
		Remedy:   "start the other hosts. If their data is gone for good:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleLacksWrites), obstacle: true,
	},
	{
		Code: "files-damaged", Level: Failure, Topic: TopicLoss, Headline: "Files damaged", Fault: true, Delay: time.Minute,
		Sentence: "{node} waits, because the data files with the latest writes were damaged or missing",
		Why:      obstacleWhy,
		Remedy: "start the other hosts, if there are any. If no host has the data, bring back a backup with lateral restore NAME --replace, " +
			"or continue without the lost writes:\n    lateral takeover",
		Find: obstacleIs(cache.ObstacleDamaged), obstacle: true,
	},
	{
		Code: "data-lost", Level: Failure, Topic: TopicLoss, Headline: "Data lost", Fault: true, Delay: time.Minute,
		Sentence: "{node} waits, because a host that may have had the latest writes has lost its data",
		Why:      obstacleWhy,
		Remedy:   putBackRemedy + "Otherwise start all hosts, and continue without the lost writes. On the host with the newest data:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleDataLost), obstacle: true,
	},
	{
		Code: "host-unrelated", Level: Failure, Topic: TopicMesh, Headline: "Two clusters", Fault: true, Delay: time.Minute,
		Sentence: "{node} belongs to a second cluster of the same name, with different data",
		Why:      obstacleWhy,
		Remedy: "if the other hosts were started by mistake, stop them. Otherwise join their cluster, which moves the keys of this host to a backup directory " +
			"for lateral restore. On that host:\n    lateral join --again",
		Find: obstacleIs(cache.ObstacleUnrelated), obstacle: true,
	},
	{
		Code: "no-majority", Level: Failure, Topic: TopicMesh, Headline: "No quorum", Fault: true, Delay: time.Minute,
		Sentence: "{node} can reach neither a primary nor a quorum to elect one",
		Why:      obstacleWhy,
		Remedy:   "start the other hosts, or restore the network. If those hosts are gone for good, on one host with data:\n    lateral takeover",
		Find:     EachNode(findNoQuorum), obstacle: true,
	},
	{
		Code: TooFewCopies, Level: Failure, Topic: TopicAgreement, Headline: "Too few replicas", Unsettled: true, Delay: time.Minute,
		Sentence: "writes are refused: {subject} is {value}, and fewer replicas are in sync",
		Why:      "clients get NOREPLICAS",
		Remedy:   "start or add a host, or accept fewer replicas:\n    lateral config set {subject} 0",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Order != nil && n.Order.UnmetMinReplicas > 0 {
				report(Problem{Subject: "min-replicas-to-write", Value: strconv.Itoa(n.Order.UnmetMinReplicas)})
			}
		}),
	},
	{
		Code: hostsUnsaved, Level: Failure, Topic: TopicLoss, Headline: "Hosts not saved", Fault: true, Delay: time.Minute,
		Sentence: "{node} cannot write the list of hosts: {value}",
		Why:      "a change of the primary or of the hosts depends on that file",
		Remedy:   "free disk space in the host's state directory, or repair the disk",
		Find: eachDisk(func(n *cache.Status, report func(Problem)) {
			if n.Order != nil && n.Order.Unsaved != "" {
				report(Problem{Value: n.Order.Unsaved})
			}
		}),
	},
}

// findNoQuorum reports a node that has no primary and cannot elect one.
func findNoQuorum(n *cache.Status, report func(Problem)) {
	o := n.Order
	if o == nil || o.Obstacle != cache.ObstacleNoMajority {
		return
	}
	p := Problem{Value: o.Problem}
	if o.SQLWitness != nil && o.SQLWitness.Wait != "" {
		p.Remedy = sqlWitnessWaitRemedies[o.SQLWitness.Wait]
	}
	report(withoutTakeover(o, p))
}

// withoutTakeover replaces the remedy of a host that waits for other hosts, if one of those is running and
// refuses it. The waiting host may have been removed while it was down, and a takeover would then leave two clusters.
func withoutTakeover(o *cache.OrderStatus, p Problem) Problem {
	waitsForHosts := []string{cache.ObstacleNoMajority, cache.ObstacleOutdated, cache.ObstacleLacksWrites}
	if o.Refused && slices.Contains(waitsForHosts, o.Obstacle) {
		p.Remedy = "run lateral status on the host that refuses this host. If it serves, this host was removed or has missed a change of the secret: " +
			"get a new invitation there, and give it to lateral join --force here. If that host was reinstalled, stop it or invite it from here"
	}
	return p
}

// findMissingHosts reports the hosts that are stopped or unreachable, each with a remedy that fits
// its state.
func findMissingHosts(c *Cluster, report func(Problem)) {
	isMissing := func(h cache.HostStatus) bool { return h.State == cache.HostMissing }
	eachHost(c, isMissing, func(h cache.HostStatus, all []cache.HostStatus) {
		start, name := "start the host, or restore its network. ", textfmt.ShellQuote(textfmt.Host(h.Name))
		p := problemOfHost(h)
		switch {
		case h.DataLost:
			p.Text, start = "host "+textfmt.Host(h.Name)+" has lost its data, and has restarted as a new host", putBackRemedy
		case h.Stopping:
			start = "start Lateral on that host. "
		}
		// lateral remove refuses a name that two hosts share.
		if slices.ContainsFunc(all, func(other cache.HostStatus) bool { return other.Name == h.Name && other.ID != h.ID }) {
			name = h.ID
		}
		p.Remedy = start + removeRemedy + name
		// Only a primary with a quorum can remove a host.
		if waitsForPrimary(c) {
			p.Remedy = strings.TrimSuffix(start, ". ")
		}
		report(p)
	})
}

// findSyncingHosts reports the hosts that are linked, but not in sync. Without a primary, no host can
// catch up, and another condition reports what the hosts wait for.
func findSyncingHosts(c *Cluster, report func(Problem)) {
	isSyncing := func(h cache.HostStatus) bool { return h.State == cache.HostBehind && !waitsForPrimary(c) }
	eachHost(c, isSyncing, func(h cache.HostStatus, _ []cache.HostStatus) {
		p := problemOfHost(h)
		if h.Witness {
			p.Text, p.Why = "the witness "+textfmt.Host(h.Name)+" is joining", "the cluster may not survive a failure until the primary has admitted the witness"
			p.Remedy = "wait; if this lasts, run lateral doctor on " + textfmt.Host(h.Name)
		}
		report(p)
	})
}

// waitsForPrimary reports whether an obstacle keeps a node from having a primary with a quorum.
func waitsForPrimary(c *Cluster) bool {
	return slices.ContainsFunc(c.Nodes, func(n cache.Status) bool {
		o := n.Order
		return o != nil && (o.Obstacle == cache.ObstacleNoMajority || (o.Obstacle != "" && o.Primary == ""))
	})
}

// eachHostName returns a Finder that reports each host name in one of the lists of a node's OrderStatus.
func eachHostName(list func(*cache.OrderStatus) []string) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		if n.Order == nil {
			return
		}
		for _, name := range list(n.Order) {
			report(Problem{Subject: name})
		}
	})
}

// hostsMatching returns a Finder that reports each listed host for which match is true.
func hostsMatching(match func(cache.HostStatus) bool) Finder {
	return func(c *Cluster, report func(Problem)) {
		eachHost(c, match, func(h cache.HostStatus, _ []cache.HostStatus) { report(problemOfHost(h)) })
	}
}

func problemOfHost(h cache.HostStatus) Problem {
	return Problem{Subject: h.Name, About: h.Addrs, Value: PhaseOf(&h)}
}

// eachHost calls visit for each listed host for which match is true, with the list that contains the
// host. A host is visited once, even if several nodes list it.
func eachHost(c *Cluster, match func(cache.HostStatus) bool, visit func(h cache.HostStatus, all []cache.HostStatus)) {
	seen := map[string]bool{}
	for _, n := range c.Nodes {
		if n.Order == nil {
			continue
		}
		all := slices.Concat(n.Order.Hosts, n.Order.LightHosts)
		for _, h := range all {
			// If the node itself is not serving (Obstacle is set), another condition already
			// reports why. Do not report the node a second time as missing or behind.
			explained := h.Self && n.Order.Obstacle != ""
			if match(h) && !seen[h.ID] && !explained {
				seen[h.ID] = true
				visit(h, all)
			}
		}
	}
}

// obstacleIs returns a Finder that reports each node that does not serve its databases for the
// given reason, such as cache.ObstacleRemoved.
func obstacleIs(obstacle string) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		if n.Order != nil && n.Order.Obstacle == obstacle {
			report(withoutTakeover(n.Order, Problem{Value: n.Order.Problem}))
		}
	})
}
