// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lateral/cache"
)

var configConditions = []*Condition{
	{
		Code: "config-differs", Level: Warning, Topic: TopicAgreement, Headline: "Hosts differ", Delay: 15 * time.Minute,
		Sentence: "{value}",
		Why:      "answers or access depend on the host that a client reaches, or on which is the primary",
		Remedy:   "give all hosts the same flags and redis.conf, or choose one value for all:\n    lateral config set {arg} VALUE",
		Find:     findConfig(false),
	},
	{
		Code: "config-remark", Level: OK, Topic: TopicAgreement, Headline: "Harmless difference", Only: InMesh,
		Sentence: "{value}",
		Why:      "the difference changes no answer, though the smallest host bounds the data",
		Remedy:   "give all hosts the same value, unless the difference is intended",
		Find:     findConfig(true),
	},
}

var harmlessSettings = []string{"backup-every", "keep-flushed", "maxmemory", "maxclients", "slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold",
	"acllog-max-len", "tracking-table-max-keys"}

func findConfig(harmless bool) Finder {
	return func(c *Cluster, report func(Problem)) {
		byName := map[string]*dispute{}
		for _, n := range c.Nodes {
			for _, d := range n.Differences {
				byName[d.Name] = cmp.Or(byName[d.Name], &dispute{key: d.Name, places: map[string][]string{}})
				byName[d.Name].add(cache.Party{Host: n.Host, Service: n.Service}, d.Here)
				byName[d.Name].add(d.Peer, d.There)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			if slices.Contains(harmlessSettings, name) == harmless {
				report(Problem{Subject: name, Key: name, Value: byName[name].String()})
			}
		}
	}
}
