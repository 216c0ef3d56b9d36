// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/redis/setting"
)

var configConditions = []*Condition{
	{
		Code: "config-differs", Level: Warning, Topic: TopicAgreement, Headline: "Hosts differ", Delay: 15 * time.Minute,
		Sentence:  "{value}",
		Why:       "answers or access depend on the host that a client reaches, or on which is the primary",
		Remedy:    "give all hosts the same flags and redis.conf, or choose one value for all:\n    lateral config set {arg} -",
		RemedyFor: remedyForDifference,
		Find:      findConfig(false),
	},
	{
		Code: "config-remark", Level: OK, Topic: TopicAgreement, Headline: "Harmless difference", Only: InMesh,
		Sentence: "{value}",
		Why:      "the difference changes no answer, though the smallest host bounds the data",
		Remedy:   "give all hosts the same value, unless the difference is intended",
		Find:     findConfig(true),
	},
	{
		Code: "config-overridden", Level: Warning, Topic: TopicAgreement, Headline: "Flag without effect", Delay: 15 * time.Minute,
		Sentence:  "{node}: {value}",
		Why:       "the cluster's value counts, so the host does not do what its configuration says",
		Remedy:    "remove it from the flags or redis.conf of that host, and restart it. Or let the hosts' own values count again:\n    lateral config unset {arg}",
		RemedyFor: remedyForOverride,
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			for _, o := range n.Overridden {
				report(Problem{Subject: o.Name, Key: o.Name, Value: describeOverride(o)})
			}
		}),
	},
	{
		Code: "unknown-variable", Level: Warning, Topic: TopicAgreement, Headline: "Variable without effect", Advisory: true,
		Sentence: "{node}: {value}",
		Why:      "it has no effect, so a password or a limit may be missing",
		Remedy:   "correct or remove it, and restart that host; lateral run --help lists the variables",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			for _, text := range n.UnknownVariables {
				report(Problem{Subject: text, Value: text})
			}
		}),
	},
}

func remedyForDifference(name string) string {
	if name == setting.Access {
		return "give all hosts the same passwords, users and rename-command lines. To set one password for all:\n    lateral config set requirepass -"
	}
	if row := setting.Lookup(name); row == nil || row.Scope != setting.Cluster {
		return "give all hosts the same flags and redis.conf, and restart those that changed one at a time"
	}
	return ""
}

// remedyForOverride returns the remedy for a flag that the cluster's value overrides, if the usual
// advice "lateral config unset" is risky for the setting. That command might leave another host
// without a password, or leave an ephemeral host's flag unused. For other settings it returns "",
// so that the usual remedy applies.
func remedyForOverride(name string) string {
	if row := setting.Lookup(name); row != nil && (row.Published || row == setting.RequirePass) {
		return "remove or change it in the flags or redis.conf of that host, and restart it. Or give the cluster that value:\n    lateral config set {arg} -"
	}
	return ""
}

func describeOverride(o cache.Override) string {
	where := cmp.Or(o.Own.Where, "its flags or files")
	switch o.Name {
	case setting.RequirePass.Name:
		return "the password of " + where + " has no effect, because the cluster's has been changed"
	case "users":
		return "a user of " + where + " has been changed for the cluster"
	}
	return fmt.Sprintf("%s %s of %s has no effect; it is %s (%s)", o.Name, cmp.Or(o.Own.Value, `""`), where, cmp.Or(o.InForce.Value, `""`), o.InForce.Where)
}

// findConfig returns a Finder for the settings whose values differ between hosts. It reports only
// the harmless differences if harmless is true, and only the rest otherwise.
func findConfig(harmless bool) Finder {
	return func(c *Cluster, report func(Problem)) {
		byName := map[string]*settingConflict{}
		for _, n := range c.Nodes {
			for _, d := range n.Differences {
				byName[d.Name] = cmp.Or(byName[d.Name], &settingConflict{key: d.Name, places: map[string][]string{}})
				byName[d.Name].add(cache.Party{Host: n.Host, Service: n.Service}, d.Here)
				byName[d.Name].add(d.Peer, d.There)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			if row := setting.Lookup(name); (row != nil && row.Harmless) == harmless {
				report(Problem{Subject: name, Key: name, Value: byName[name].String()})
			}
		}
	}
}
