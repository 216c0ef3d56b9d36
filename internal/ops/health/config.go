// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/redis/setting"
)

var configConditions = []*Condition{
	{
		Code: configDiffers, Level: Warning, Topic: TopicAgreement, Headline: "Hosts differ", Delay: 15 * time.Minute,
		Sentence:  "{value}",
		Why:       "replies or access depend on which host a client connects to, or on which host is the primary",
		Remedy:    "give all hosts the same flags and redis.conf, or set one value for the cluster (the command asks for it):\n    lateral config set {arg} -",
		RemedyFor: remedyForDifference,
		Find:      allOf(findConfig(cache.MustAgree), compared(configDiffers)),
	},
	{
		Code: "config-remark", Level: OK, Topic: TopicAgreement, Headline: "Harmless difference",
		Sentence: "{value}",
		Why:      "clients get the same replies, although the smallest host limits the size of the data",
		Remedy:   "give all hosts the same value, unless the difference is intended",
		Find:     findConfig(cache.MayDiffer),
	},
	{
		Code: "config-overridden", Level: Warning, Topic: TopicAgreement, Headline: "Flag without effect", Delay: 15 * time.Minute,
		Sentence:  "{node}: {value}",
		Why:       "the cluster's value applies, so the host does not do what its configuration says",
		Remedy:    "remove the setting from the flags or redis.conf of that host, and restart the host. Or let each host use its own value again:\n    lateral config unset {arg}",
		RemedyFor: remedyForOverride,
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			for _, o := range n.Overridden {
				report(Problem{Subject: o.Name, Key: o.Name, Value: describeOverride(o)})
			}
		}),
	},
	{
		Code: "undefined-auxiliary", Level: Warning, Topic: TopicAgreement, Headline: "Undefined auxiliary", Delay: 15 * time.Minute,
		Sentence: "{node}: {value}",
		Why:      "the region runs without that auxiliary, so its changes may not reach the other nodes",
		Remedy:   "correct the line, and restart that service",
		Find: EachNode(func(n *cache.Status, report func(Problem)) {
			for _, text := range n.UndefinedAuxiliaries {
				report(Problem{Key: text, Value: text})
			}
		}),
	},
	{
		Code: "unknown-variable", Level: Warning, Topic: TopicAgreement, Headline: "Variable without effect", Advisory: true, Delay: time.Minute,
		Sentence: "{node}: {value}",
		Why:      "the variable has no effect, so a password or a limit may be missing",
		Remedy:   "correct or remove the variable, and restart that host; lateral run --help lists the variables",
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
	if name == setting.TLSCAFile.Name {
		return "give all hosts the same authorities; the files are reloaded automatically"
	}
	if row := setting.Lookup(name); row == nil || row.Scope != setting.Cluster {
		return "give all hosts the same flags and redis.conf, and restart the changed hosts one at a time"
	}
	return ""
}

// remedyForOverride returns the remedy for a flag that the cluster's value overrides, if the usual
// advice "lateral config unset" is risky for the setting. That command might leave another host
// without a password, or leave an ephemeral host's flag unused. For other settings it returns "",
// so that the usual remedy applies.
func remedyForOverride(name string) string {
	if row := setting.Lookup(name); row != nil && (row.Published || row == setting.RequirePass) {
		return "remove or change the setting in the flags or redis.conf of that host, and restart the host. Or give the cluster that value (the command asks for it):\n    lateral config set {arg} -"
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

// findConfig returns a Finder for the settings in force that have the given rule, and break it.
func findConfig(rule cache.AgreementRule) Finder {
	return func(c *Cluster, report func(Problem)) {
		byName := configConflicts(c.Nodes)
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			switch {
			case setting.RuleOf(name) != rule:
			case name == setting.Access:
				report(Problem{Subject: name, Key: name, Value: describeAccessDifference(c.Nodes)})
			default:
				report(Problem{Subject: name, Key: name, Value: byName[name].String()})
			}
		}
	}
}

// configConflicts returns the settings whose values differ between the nodes and their peers, by
// name.
func configConflicts(nodes []cache.Status) map[string]*settingConflict {
	byName := map[string]*settingConflict{}
	for _, n := range nodes {
		for _, d := range n.Differences {
			byName[d.Name] = cmp.Or(byName[d.Name], &settingConflict{key: d.Name, places: map[string][]string{}})
			byName[d.Name].add(cache.Party{Host: n.Host, Service: n.Service}, d.Here)
			byName[d.Name].add(d.Peer, d.There)
		}
	}
	return byName
}

// describeAccessDifference says which hosts have a different password than the first node that has
// such peers. The compared values are checksums of all access rules, which mean nothing to an operator.
func describeAccessDifference(nodes []cache.Status) string {
	for _, n := range nodes {
		var peers, open []string
		own := textfmt.Host(nodeName(&n))
		for _, d := range n.Differences {
			if d.Name != setting.Access {
				continue
			}
			peer := textfmt.Host(processName(d.Peer))
			peers = append(peers, peer)
			if d.There.Value == setting.OpenAccess {
				open = append(open, peer)
			}
			if d.Here.Value == setting.OpenAccess {
				open = []string{own}
			}
		}
		if len(peers) == 0 {
			continue
		}
		slices.Sort(peers)
		slices.Sort(open)
		text := fmt.Sprintf("the password or the users on %s differ from those on %s", HostList(peers), own)
		if len(open) > 0 {
			text += "; clients need no password on " + HostList(open)
		}
		return text
	}
	return ""
}
