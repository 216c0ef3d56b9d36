// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// CheckSQLWitness is the check of lateral doctor that lists the conditions of the SQL witness.
const CheckSQLWitness = "sql-witness"

// SQLWitnessGrace is how long an error of the SQL witness is only a warning. It covers a restart or a failover of the
// SQL server. A refused login or permission does not end by itself, and so gets no grace.
const SQLWitnessGrace = 2 * time.Minute

const (
	setWitnessCommand = "\n    lateral config set sql-witness -"
	noFailoverWhy     = "if a host stops responding now, the other host serves nothing until you run lateral takeover"
)

// SQLWitnessUnavailable is the code for a host that cannot use the SQL witness.
const SQLWitnessUnavailable = "sql-witness-unavailable"

// NoWitness is the code of the warning about two hosts without a witness of either kind. Evaluate adds
// it to a verdict, together with what the cluster survives.
const NoWitness = "no-witness"

var sqlWitnessConditions = []*Condition{
	{
		Code: NoWitness, Level: Warning, Advisory: true, Relative: true, Topic: TopicSurvival, Headline: "No witness", Delay: time.Hour,
		Sentence: "the two hosts have no witness",
		Why:      "if the primary's machine fails, the other host serves nothing until that machine returns, or until you run lateral takeover",
		Remedy:   "add a witness. Join a third machine with lateral join --witness, or use a SQL server that runs on neither host:" + setWitnessCommand,
	},
	{
		Code: SQLWitnessUnavailable, Level: Failure, Grace: SQLWitnessGrace, Topic: TopicMesh, Headline: "SQL witness down", Check: CheckSQLWitness, Delay: SQLWitnessGrace,
		Sentence: "{node} cannot use the SQL witness: {value}",
		Why:      "if the other host stops responding now, this host's clients wait for that host or for the SQL server, and may need lateral takeover",
		Remedy:   "correct the reported error on the SQL server, or in the network. If the server's address or password has changed, give the new URL:" + setWitnessCommand,
		Find: eachSQLWitness(func(w *cache.SQLWitnessStatus, report func(Problem)) {
			for _, h := range w.Hosts {
				if h.Self && h.State == cache.SQLWitnessFailing {
					p := Problem{Subject: h.Name, Value: h.Problem, Lasted: w.FailingFor}
					if h.Refused {
						p.Lasted = SQLWitnessGrace
					}
					report(p)
				}
			}
		}),
	},
	{
		Code: "sql-witness-differs", Level: Failure, Grace: SQLWitnessGrace, Relative: true, Topic: TopicMesh, Headline: "SQL servers differ", Check: CheckSQLWitness, Delay: SQLWitnessGrace,
		Sentence: "the URL of the SQL witness leads the two hosts to different servers",
		Why:      noFailoverWhy,
		Remedy:   "check DNS, proxies and poolers on both hosts, or give an address that means the same server on both:" + setWitnessCommand,
		Find: eachSQLWitness(func(w *cache.SQLWitnessStatus, report func(Problem)) {
			if w.Disagrees {
				report(Problem{Lasted: w.FailingFor})
			}
		}),
	},
	{
		Code: "sql-witness-unready", Level: Failure, Grace: SQLWitnessGrace, Relative: true, Topic: TopicMesh, Headline: "SQL witness unready", Check: CheckSQLWitness, Delay: SQLWitnessGrace,
		Sentence: "the hosts reach the SQL witness, but it has not become ready for a failover",
		Why:      noFailoverWhy,
		Remedy:   "if this lasts, check that nothing else changes the witness's table, and that both hosts can write to their disks. Then test the URL again:" + setWitnessCommand,
		Find: eachSQLWitness(func(w *cache.SQLWitnessStatus, report func(Problem)) {
			hasCause := func(h cache.SQLWitnessHost) bool { return h.State == cache.SQLWitnessFailing }
			if w.FailingFor > 0 && !w.Disagrees && !slices.ContainsFunc(w.Hosts, hasCause) {
				report(Problem{Lasted: w.FailingFor})
			}
		}),
	},
	{
		Code: "sql-witness-on-host", Level: Failure, Relative: true, Topic: TopicMesh, Headline: "SQL witness on a host", Check: CheckSQLWitness, Delay: 5 * time.Minute,
		Sentence: onHostSentence,
		Why:      onHostWhy,
		Remedy:   "use a SQL server on a third machine. To accept the risk instead, give the same URL again, and confirm it at the prompt or with --yes:" + setWitnessCommand,
		Find:     findSQLServerOnHost(false),
	},
	{
		Code: "sql-witness-on-host-accepted", Level: Warning, Advisory: true, Relative: true, Topic: TopicMesh, Headline: "SQL witness on a host", Check: CheckSQLWitness, Delay: time.Hour,
		Sentence: onHostSentence,
		Why:      onHostWhy,
		Remedy:   "use a SQL server on a third machine:" + setWitnessCommand,
		Find:     findSQLServerOnHost(true),
	},
	{
		Code: "sql-witness-shares-pool", Level: Warning, Advisory: true, Relative: true, Topic: TopicMesh, Headline: "SQL pool shared", Check: CheckSQLWitness, Delay: time.Hour,
		Sentence: "the SQL witness is reached through a pooler, and may share its pool with an application",
		Why:      "during a failover, workers that wait for Redis can hold all connections of the pool, and the failover then waits for those workers",
		Remedy:   "give the witness a SQL user of its own, as docs/reference/sql-witness.md shows, or bypass the pooler. Then give the new URL:" + setWitnessCommand,
		Find: eachSQLWitness(func(w *cache.SQLWitnessStatus, report func(Problem)) {
			if sharesPool(w) {
				report(Problem{})
			}
		}),
	},
	{
		Code: SQLPasswordUnencrypted, Level: Warning, Advisory: true, OneCause: true, Topic: TopicMesh, Headline: "SQL password exposed", Check: CheckSQLWitness, Delay: time.Hour,
		Sentence: "the password of the SQL witness travels between the hosts over unencrypted links",
		Why:      "whoever can read that traffic, or reaches the port for peers, gets the password",
		Remedy:   `follow "Adding a secret to a running cluster" in docs/jcs/security.md, and then change the SQL password`,
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Order != nil && n.Order.SQLWitness != nil && n.Order.SQLWitness.Unencrypted {
				report(Problem{})
			}
		}),
	},
}

// SQLPasswordUnencrypted is the code of the warning about the SQL password on unencrypted links.
const SQLPasswordUnencrypted = "sql-witness-unencrypted"

const (
	onHostSentence = "the SQL witness runs on the machine of host {subject}"
	onHostWhy      = "if that machine fails, the other host loses its peer and the witness at once, and serves nothing until you run lateral takeover"
)

// eachSQLWitness returns a Finder that calls find for each node with a SQL witness. The usual remedies change the URL,
// which needs all hosts, so it replaces them during an outage.
func eachSQLWitness(find func(w *cache.SQLWitnessStatus, report func(Problem))) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		if n.Order == nil || n.Order.SQLWitness == nil {
			return
		}
		find(n.Order.SQLWitness, func(p Problem) {
			p.Remedy = remedyDuringOutage(n.Order)
			report(p)
		})
	})
}

// remedyDuringOutage returns what an operator can do about the SQL witness while a host is missing, or else "".
func remedyDuringOutage(o *cache.OrderStatus) string {
	const meanwhile = "the URL can be changed only while both hosts are connected. Until then, correct any error on the SQL server, for example by restoring the old password. "
	switch {
	case primaryOf(o) == "":
		return meanwhile + takeoverIfGone
	case lacksPermanentHost(o):
		return meanwhile + "This host keeps serving without the witness."
	}
	return ""
}

func lacksPermanentHost(o *cache.OrderStatus) bool {
	return slices.ContainsFunc(o.Hosts, func(h cache.HostStatus) bool { return !h.Ephemeral && (h.State == cache.HostMissing || h.Loading) })
}

func findSQLServerOnHost(accepted bool) Finder {
	return eachSQLWitness(func(w *cache.SQLWitnessStatus, report func(Problem)) {
		// Without the other host's report, a local server cannot be told from a pooler on each host.
		isUnknown := func(h cache.SQLWitnessHost) bool { return h.State != cache.SQLWitnessReachable }
		if local := hostsWithSQLServer(w); len(local) == 1 && w.LocalAccepted == accepted && !slices.ContainsFunc(w.Hosts, isUnknown) {
			report(Problem{Subject: local[0].Name})
		}
	})
}

func hostsWithSQLServer(w *cache.SQLWitnessStatus) []cache.SQLWitnessHost {
	return slices.DeleteFunc(slices.Clone(w.Hosts), func(h cache.SQLWitnessHost) bool { return !h.ServerIsLocal })
}

func sharesPool(w *cache.SQLWitnessStatus) bool {
	return slices.ContainsFunc(w.Hosts, func(h cache.SQLWitnessHost) bool { return h.SharesPool })
}

const takeoverIfGone = "If the other host is gone for good:\n    lateral takeover"

// sqlWitnessWaitRemedies holds the remedies for a host without a quorum, by cache.SQLWitnessStatus.Wait.
var sqlWitnessWaitRemedies = map[string]string{
	cache.SQLWitnessUnanswered:   "restore this host's access to the SQL witness, or to the other host. " + takeoverIfGone,
	cache.SQLWitnessChoseOther:   "restore the network to the other host, which the SQL witness has chosen to continue. " + takeoverIfGone,
	cache.SQLWitnessCannotChoose: "start the other host, or restore the network; the SQL witness cannot choose a host. " + takeoverIfGone,
}

// survivalWithSQLWitness returns how many hosts a cluster of two in-sync hosts can lose, and the same as a sentence.
// Neither host can continue without the witness, so a server on a host's machine fails together with that host.
func survivalWithSQLWitness(w *cache.SQLWitnessStatus) (hosts int, text string) {
	local := hostsWithSQLServer(w)
	switch {
	case !w.Ready:
		return 0, "The data survives the loss of a host, but if a host stops responding now, clients may have to wait for lateral takeover."
	case len(local) == 1:
		name := textfmt.Host(local[0].Name)
		return 0, "It does not survive the loss of " + name + "'s machine, which also runs the SQL witness: clients would wait for lateral takeover. " +
			"It survives the loss of the other host."
	case len(local) > 1:
		return 0, "Both hosts reach the SQL witness on their own machine. If that is a pooler, the cluster survives the loss of either host. " +
			"It does not survive the loss of the machine that runs the SQL server."
	case sharesPool(w):
		return 0, "The data survives the loss of a host, but the failover waits while an application holds all connections of the SQL pooler."
	}
	return 1, "It survives the loss of either host, with every acknowledged write."
}

func permanentHosts(o *cache.OrderStatus) []cache.HostStatus {
	return slices.DeleteFunc(slices.Clone(o.Hosts), func(h cache.HostStatus) bool { return h.Ephemeral })
}

// LacksWitness reports whether a cluster consists of two connected hosts, which need a witness. o may be nil.
func LacksWitness(o *cache.OrderStatus) bool {
	if o == nil || o.SQLWitness != nil || lacksPermanentHost(o) {
		return false
	}
	hosts := permanentHosts(o)
	return len(hosts) == 2 && !hosts[0].Witness && !hosts[1].Witness
}

// WitnessText describes the cluster's SQL witness. It returns "" if there is none.
func WitnessText(o *cache.OrderStatus) string {
	w := o.SQLWitness
	switch {
	case w == nil:
		return ""
	case w.Ready:
		return "The SQL witness " + w.Server + " is ready for a failover."
	case w.Used:
		return "The SQL witness " + w.Server + " is not ready for a failover."
	case len(permanentHosts(o)) > 2:
		return "The SQL witness " + w.Server + " is not used, because the cluster has three or more voters."
	}
	return "The SQL witness " + w.Server + " is not used until the cluster has two permanent hosts with all keys."
}
