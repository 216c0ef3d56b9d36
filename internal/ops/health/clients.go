// SPDX-License-Identifier: Apache-2.0

package health

import (
	"time"

	"lateral/cache"
)

// Codes of conditions that are based on the errors returned to Redis clients. Because they count
// replies, they also catch causes that have no condition of their own.
const (
	ClientsFull = "clients-full"
	Refusals    = "refusals"
)

// refusalLinger keeps a refusal condition active across the pauses between a client's retries.
const refusalLinger = 5 * time.Second

var clientConditions = []*Condition{
	{
		Code: ClientsFull, Level: Failure, Topic: TopicSpeed, Headline: "Too many clients", Sampled: true, Linger: refusalLinger, Delay: time.Minute,
		Sentence: "{subject} refuses connections; maxclients is {value}",
		Why:      "new clients cannot connect",
		Remedy:   "look for a connection leak with CLIENT LIST, or raise the limit on that host (the command asks for the value):\n    lateral config set maxclients -",
	},
	{
		Code: Refusals, Level: Warning, Topic: TopicLoss, Headline: "Clients get errors", Sampled: true, Linger: refusalLinger, Delay: 5 * time.Minute,
		Sentence: "{subject} has just refused commands with {value}",
		Why:      "clients get errors for valid commands",
		Remedy:   "the error in the application's log shows the cause. To list the limits:\n    lateral config show",
	},
	{
		Code: "failover-unreachable", Level: Warning, Topic: TopicMesh, Headline: "No client failover", Delay: 15 * time.Minute,
		Sentence: "clients cannot fail over to {node}, because {value}",
		Why:      "Sentinel and Cluster clients lose Redis while their own host is down",
		Remedy:   "on that host, add --bind 0.0.0.0 or LATERAL_BIND=0.0.0.0 and restart it; the cluster also needs a password:\n    lateral config set requirepass -",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			// A single host has no other host whose clients could come.
			hasPeers := n.Order != nil && len(n.Order.Hosts) > 1 && n.Order.Light == nil
			if n.Access.FailoverObstacle != "" && hasPeers {
				report(Problem{Value: n.Access.FailoverObstacle})
			}
		}),
	},
}

// RefusalCodes are the Redis error prefixes that indicate a problem with the cluster, as opposed to
// a bad request.
var RefusalCodes = []string{"BUSY", "CLUSTERDOWN", "INDOUBT", "LOADING", "NOREPLICAS", "OOM"}
