// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// Codes of conditions that are based on the errors returned to Redis clients. Because they count
// replies, they also catch causes that have no condition of their own.
const (
	ClientsFull = "clients-full"
	LateLogins  = "late-logins"
	Refusals    = "refusals"
)

// refusalLinger keeps a refusal condition active across the pauses between a client's retries.
const refusalLinger = 5 * time.Second

var clientConditions = []*Condition{
	{
		Code: ClientsFull, Level: Failure, Topic: TopicSpeed, Headline: "Too many clients", Sampled: true, Linger: refusalLinger, Delay: time.Minute,
		Sentence: "{subject} refuses connections; maxclients is {value}",
		Why:      "new clients cannot connect",
		Remedy:   "look for a connection leak with CLIENT LIST, or with INFO on the Sentinel port, which has the same limit. If the limit was lowered, raise maxmemory or the open file limit (LimitNOFILE, ulimit -n). Otherwise raise maxclients on that host (the command asks for the value):\n    lateral config set maxclients -",
	},
	{
		Code: LateLogins, Level: Warning, Advisory: true, Topic: TopicSpeed, Headline: "Clients do not log in", Sampled: true, Linger: time.Minute, Delay: 5 * time.Minute,
		Sentence: "{subject} has closed many connections from {value} that did not log in within 10 seconds",
		Why:      "either a stranger opens connections, or an application lacks the password or is stalled",
		Remedy:   "block that address in the firewall, or check the application there",
	},
	{
		Code: Refusals, Level: Warning, Topic: TopicSpeed, Headline: "Clients get errors", Sampled: true, Linger: refusalLinger, Delay: 5 * time.Minute,
		Sentence: "{subject} has just refused commands with {value}",
		Why:      "clients get errors for valid commands",
		Remedy:   "the application's log shows the error's cause. BUSY means a slow script, OOM a memory limit, and LOADING a host without a primary, as during a failover. To list the limits:\n    lateral config show",
	},
	{
		Code: "import-unfinished", Level: Warning, Advisory: true, Topic: TopicLoss, Headline: "Import unfinished", OneCause: true, Delay: time.Hour,
		Sentence: "{value} is in charge: clients are passed through to it, because its import is not finished",
		Why:      "the applications still depend on that server",
		Remedy:   "when all applications have moved, switch to Lateral:\n    lateral import --switch",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Access.ImportSource != "" {
				report(Problem{Value: n.Access.ImportSource})
			}
		}),
	},
	{
		Code: "import-source-down", Level: Failure, Topic: TopicLoss, Headline: "Source unreachable", Delay: time.Minute,
		Unready: cache.ReasonImport, brief: true,
		Sentence: "{node}: {value}",
		Why:      "the clients that are passed through to an import's source get errors",
		Remedy:   "start the source; after a failover without Sentinel, run lateral import with the new master's URL. If the source is lost for good, end the import, which copies nothing:\n    lateral import --cancel",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Access.ImportFailure != "" {
				report(Problem{Value: n.Access.ImportFailure})
			}
		}),
	},
	{
		Code: "import-login-refused", Level: Failure, Topic: TopicLoss, Headline: "Source refuses hosts", OneCause: true, Delay: time.Minute,
		Sentence: "the source of an import refuses the login of {node}: {value}",
		Why:      "clients still work, but the hosts can neither watch the source nor switch from it",
		Remedy:   "run lateral import again, with the same URL and the current password in --password-file",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			if n.Access.ImportRefusal != "" {
				report(Problem{Value: n.Access.ImportRefusal})
			}
		}),
	},
	{
		Code: "failover-unreachable", Level: Warning, Topic: TopicMesh, Headline: "No client failover", Delay: 15 * time.Minute,
		Sentence: "clients cannot fail over to {node}, because {value}",
		Why:      "Sentinel and Cluster clients lose Redis while their own host is down",
		Remedy:   bindRemedy + "; the cluster also needs a password:" + setPasswordCommand,
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			// A single host has no other host whose clients could come.
			hasPeers := n.Order != nil && len(n.Order.Hosts) > 1 && n.Order.Light == nil
			if n.Access.FailoverObstacle != "" && hasPeers {
				report(Problem{Value: n.Access.FailoverObstacle, Remedy: failoverRemedy(n.Access)})
			}
		}),
	},
	{
		Code: "client-path", Level: Failure, Topic: TopicMesh, Headline: "Client port fails", Delay: time.Minute,
		Sentence: "{node} cannot use {value}",
		Why:      "Sentinel and Cluster clients are given that address, so they cannot fail over to {subject}",
		Remedy: "on {subject}, check the firewall with lateral doctor, and --bind and the --announce flags with lateral config show. " +
			"If only clients can reach that address, start that host with --announce-check no",
		Find: findPathFailures(false),
	},
	{
		Code: "client-path-unknown", Level: Warning, Advisory: true, Topic: TopicMesh, Headline: "Client port untested",
		Sentence: "{node} cannot test {value}",
		Why:      "no host reaches an announced address. That is usual behind NAT, but then a wrong address goes unnoticed",
		Remedy:   "try the address from a client's machine. If it works there, start the hosts with --announce-check no",
		Find:     findPathFailures(true),
	},
}

func findPathFailures(behindNAT bool) Finder {
	return EachNode(func(n *cache.Status, report func(Problem)) {
		for _, f := range n.Access.PathFailures {
			remedy := ""
			if f.Expired {
				remedy = "on " + textfmt.Host(f.Host) + ", " + renewalRemedy
			}
			if f.BehindNAT == behindNAT {
				report(Problem{Subject: f.Host, Key: f.Port, Elsewhere: true, Remedy: remedy,
					Value: fmt.Sprintf("the %s port that %s announces, %s: %s", f.Port, textfmt.Host(f.Host), f.Address, f.Cause)})
			}
		}
	})
}

// RefusalCodes are the Redis error prefixes that indicate a problem with the cluster, as opposed to
// a bad request.
var RefusalCodes = []string{"BUSY", "CLUSTERDOWN", "INDOUBT", "LOADING", "MISCONF", "NOREPLICAS", "OOM"}

const (
	bindRemedy         = "on that host, add --bind 0.0.0.0 or LATERAL_BIND=0.0.0.0 and restart it"
	setPasswordCommand = "\n    lateral config set requirepass -"
)

// failoverRemedy returns only the steps that a host still needs before clients can fail over to it. It
// returns "" if the host needs all steps of the condition's remedy.
func failoverRemedy(a cache.ClientAccess) string {
	switch {
	case a.FailoverObstacle == cache.FailoverNoPassword:
		return "give the cluster a password:" + setPasswordCommand
	case a.FailoverObstacle == cache.FailoverIPVersion:
		return "on that host, set --announce-ip to an address on which its Redis port listens, and restart it"
	case a.Password:
		return bindRemedy
	}
	return ""
}
