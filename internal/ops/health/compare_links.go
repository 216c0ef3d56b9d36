// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
)

// A LinkEnd holds what is known about the settings at one end of a link.
type LinkEnd struct {
	cache.EndpointSettings
	Service  string
	Receives bool
	Modes    map[string]coherence.Mode // of the regions that exist on the endpoint

}

var regionRules = ccf.RegionRules()

func modeOf(r cache.RegionSettings) coherence.Mode { return coherence.Mode(r.Mode.Value) }

// region returns the settings of a region that the endpoint has declared or created. whole is false
// if only the mode is known.
func (s *LinkEnd) region(name string) (r cache.RegionSettings, whole bool) {
	r, whole = s.Regions[name]
	mode, exists := s.Modes[name]
	if whole || !exists {
		return r, whole
	}
	r, whole = s.Regions[""]
	r.Mode.Value = mode.String()
	return r, whole
}

// CompareLinkEnds lists the differences between the settings at the two ends of a link, with the
// harmless ones last. It is symmetric, so that both ends reach the same verdict.
func CompareLinkEnds(here, there *LinkEnd) []cache.SettingDifference {
	list := compareDatabases(here, there)
	for _, name := range sortedKeys(here.Regions, here.Modes) {
		list = append(list, comparePuts(name, here, there)...)
		if name != "" {
			list = append(list, compareRegion(name, here, there)...)
		}
	}
	slices.SortStableFunc(list, func(a, b cache.SettingDifference) int { return min(len(b.Effect), 1) - min(len(a.Effect), 1) })
	return list
}

func sortedKeys[A, B any](a map[string]A, b map[string]B) []string {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(keys)
	return slices.Compact(keys)
}

// compareDatabases compares the database-to-region maps of two nodes that serve Redis clients.
//
// Services with different names may serve different applications, so their maps may differ on
// purpose. Such a difference is harmful only if both declare the same regions and one side has no
// entry at all, which suggests that the entry was forgotten.
func compareDatabases(here, there *LinkEnd) (list []cache.SettingDifference) {
	if len(here.Databases) == 0 || len(there.Databases) == 0 {
		return nil
	}
	for _, name := range sortedKeys(here.Databases, there.Databases) {
		a, b := here.Databases[name], there.Databases[name]
		if a.Value == b.Value {
			continue
		}
		d := cache.SettingDifference{Key: "database " + name, Here: mappedTo(a), There: mappedTo(b)}
		if strings.HasSuffix(name, "*") {
			d.Key = "key prefix " + name
		}
		forgotten := here.Kind == there.Kind && (a.Where == "" || b.Where == "")
		shared := !here.isLocal(a.Value) || !there.isLocal(b.Value)
		if shared && (here.Service == there.Service || forgotten) {
			d.Effect = "clients of these hosts do not see each other's keys"
		}
		list = append(list, d)
	}
	return list
}

func (s *LinkEnd) isLocal(region string) bool {
	return modeOf(s.Regions[region]) == coherence.Local
}

func mappedTo(s cache.Setting) cache.Setting {
	where := cmp.Or(s.Where, "no RespMap or --resp-map for it")
	if s.Value == "" {
		return cache.Setting{Value: "unmapped", Where: where}
	}
	return cache.Setting{Value: "region " + s.Value, Where: where}
}

// compareRegion compares the settings of a region that both sides have. If the modes differ, only
// that difference is reported, because the other settings are not comparable.
func compareRegion(name string, here, there *LinkEnd) (list []cache.SettingDifference) {
	a, wholeHere := here.region(name)
	b, wholeThere := there.region(name)
	mode := modeOf(a)
	switch {
	case mode == "" || modeOf(b) == "":
		return nil
	case mode != modeOf(b):
		return []cache.SettingDifference{{Region: name, Key: ModeKey, Here: a.Mode, There: b.Mode, Effect: modeEffect(mode, modeOf(b), here, there)}}
	case !wholeHere || !wholeThere || mode == coherence.Local || a.Witness || b.Witness:
		return nil
	case here.Light || there.Light: // A light host's limits, tiers and files are meant to differ.
		return nil
	}
	for _, key := range regionRules {
		unset := cache.Setting{Value: key.Unset, Where: "default"}
		x, _ := a.Get(key.Name)
		y, _ := b.Get(key.Name)
		x, y = cmp.Or(x, unset), cmp.Or(y, unset)
		if x == y && x.Where == unset.Where { // neither node sets the key
			continue
		}
		x.Value, y.Value = cmp.Or(a.Defaults[key.Name], x.Value), cmp.Or(b.Defaults[key.Name], y.Value)
		if !cache.AgreementRule(key.Rule).IsBrokenBy(x.Value, y.Value) {
			continue
		}
		d := cache.SettingDifference{Region: name, Key: key.Name, Here: x, There: y}
		switch {
		case !here.Receives || !there.Receives: // a difference has an effect only if both sides hold replicas
		case key.IsLimit:
			d.Effect = limitEffect(mode, a.Tiered && b.Tiered)
		default:
			d.Effect = key.Effect
		}
		list = append(list, d)
	}
	return list
}

// comparePuts reports a region, or jcs.default, in which a put invalidates on only one of two nodes.
// Services with different names may differ on purpose: one only loads values, and the other changes them.
func comparePuts(name string, here, there *LinkEnd) []cache.SettingDifference {
	a, b := here.Regions[name].Puts, there.Regions[name].Puts
	if a.Value == b.Value || a.Value == "" || b.Value == "" || here.Service != there.Service || !here.Receives || !there.Receives {
		return nil
	}
	return []cache.SettingDifference{{Region: cmp.Or(name, "jcs.default"), Key: "the effect of a put (IsLateral, UseLateral, IssueRemoveOnPut)",
		Here: a, There: b, Effect: "after a put on one host, the other host serves the old value"}}
}

// modeEffect describes the consequence of two nodes using different modes for a region, or returns
// "" if it is harmless.
func modeEffect(a, b coherence.Mode, here, there *LinkEnd) string {
	local := a == coherence.Local || b == coherence.Local
	switch {
	case local && here.Service != there.Service && here.Kind != there.Kind:
		return "" // another application has a private region of the same name
	case a.IsDatabase() && b.IsDatabase():
		return "the guarantees of an exact region hold only if every host has Mode=exact"
	case a == coherence.Exact || b == coherence.Exact:
		return "the hosts with Mode=exact refuse the region's commands"
	case a.Replicated() && b.Replicated():
		return "there is no single order of writes, so locks, counters and queues are not reliable"
	case !here.Receives || !there.Receives:
		return "" // a node that only sends keeps no copy that could be compared
	}
	return "what is written on one host is missing or stale on another"
}

// limitEffect describes the consequence of different memory limits for a region. It returns "" if
// an evicted element can be loaded again.
func limitEffect(mode coherence.Mode, tiered bool) string {
	switch {
	case mode == coherence.Exact:
		return "the primary's limit applies, so the region can become full after a failover"
	case mode.Replicated() && !tiered:
		return "the host with the smaller limit evicts keys that others still serve"
	}
	return ""
}
