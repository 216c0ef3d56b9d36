// SPDX-License-Identifier: Apache-2.0

package health

import (
	"time"

	"lateral/cache"
)

// foundingConditions are the reasons why a host that has no member list does not start a new
// cluster of its own.
var foundingConditions = []*Condition{
	{
		Code: "founders-missing", Level: Failure, Topic: TopicMesh, Headline: "Founders missing", Fault: true, Delay: 10 * time.Minute,
		Sentence: "{node} waits for the other hosts of its invitation",
		Why:      "one of them may have the cluster's data, so this host serves nothing",
		Remedy: "join or start them, and open the firewall between them. If the cluster runs at other addresses, paste a new line of lateral invite. " +
			"To begin an empty cluster without them, on one host:\n    lateral takeover",
		Find: obstacleIs(cache.ObstacleFounding), obstacle: true,
	},
	{
		Code: "state-lost", Level: Failure, Topic: TopicMesh, Headline: "State lost", Fault: true, Delay: time.Minute,
		Sentence: "{node} has lost its state directory, and waits for another host of its cluster",
		Why:      "the other hosts may have the cluster's data, so this host serves nothing",
		Remedy:   "start another host, or bring the state directory back. If no host has the data, begin an empty cluster on one of them:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleNoState), obstacle: true,
	},
	{
		Code: "host-reinstalled", Level: Failure, Topic: TopicMesh, Headline: "Host reinstalled", Fault: true, Delay: time.Minute,
		Sentence: "{node} was to begin a new cluster, but an existing one misses a host at its address",
		Why:      "its clients would get another Redis than those of the other hosts, so it serves nothing",
		Remedy:   "to rejoin, run lateral invite on a host of that cluster, and paste its line here. To begin a new cluster all the same:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleReinstalled), obstacle: true,
	},
	{
		Code: "host-left", Level: Failure, Topic: TopicMesh, Headline: "Host has left", Fault: true, Delay: time.Minute,
		Sentence: "{node} has left its cluster",
		Why:      "clients that still use it would get an empty Redis, so it serves nothing",
		Remedy:   "stop it, or give it a cluster with lateral join or lateral invite. To make it an empty server of its own:\n    lateral takeover",
		Find:     obstacleIs(cache.ObstacleLeft), obstacle: true,
	},
}
