// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/ops/health"
)

// Settings holds the part of a node's configuration that peers compare with their own. It is sent
// in the hello, because it does not change while a process runs.
type Settings struct {
	// Regions holds the settings of the declared regions, and of Redis databases that are created
	// on first use. The key "" holds the settings for all other regions.
	Regions map[string]RegionSettings `json:"regions,omitempty"`
	// Databases maps each Redis database or key prefix to its region. It is empty if the node
	// serves no Redis clients.
	Databases map[string]cache.Setting `json:"databases,omitempty"`
	// Kind is a fingerprint of the configuration. It is equal on nodes that declare the same
	// regions.
	Kind string `json:"kind,omitempty"`
	// Light is true for a light host, which caches only the database keys that it reads.
	Light bool `json:"light,omitempty"`
	// Profile describes the whole node. It is nil in releases up to ac8f50ed.
	Profile *cache.Profile `json:"profile,omitempty"`
}

// RegionSettings are the settings of one region. A zero Setting has its default.
type RegionSettings struct {
	Mode       cache.Setting `json:"mode"`
	MaxObjects cache.Setting `json:"max_objects,omitzero"`
	MaxBytes   cache.Setting `json:"max_bytes,omitzero"`
	Acks       cache.Setting `json:"acks,omitzero"`
	Strict     cache.Setting `json:"strict,omitzero"`
	TTL        cache.Setting `json:"lifetime,omitzero"`
	Persist    cache.Setting `json:"persist,omitzero"`
	Puts       cache.Setting `json:"puts,omitzero"` // whether a put invalidates; zero in other modes, and up to release ac8f50ed
	Witness    bool          `json:"witness,omitempty"`
	Tiered     bool          `json:"tiered,omitempty"` // a disk or a server keeps what memory evicts
}

func (r RegionSettings) mode() coherence.Mode { return coherence.Mode(r.Mode.Value) }

const (
	maxSettings    = maxHello / 4 // bytes of JSON; a quarter of the limit of the hello that carries them
	maxDifferences = 256          // differences listed for one peer
)

// Bounded returns s if it fits into a hello. Otherwise it leaves out the region settings, and peers
// then compare only the region modes, as they do for older releases. The profile is left out next.
// It returns nil if the rest is still too large.
func (s *Settings) Bounded() *Settings {
	withoutRegions, least := *s, *s
	withoutRegions.Regions = nil
	least.Regions, least.Profile = nil, nil
	for _, part := range []*Settings{s, &withoutRegions, &least} {
		text, _ := json.Marshal(part) // strings and maps of them cannot fail
		if len(text) <= maxSettings {
			return part
		}
	}
	return nil
}

// endpointSettings holds what is known about the settings at one end of a link.
type endpointSettings struct {
	Settings
	service  string
	receives bool
	version  int
	tooOld   bool                      // too old to take part in databases
	modes    map[string]coherence.Mode // modes of the regions that exist on the endpoint
}

func newEndpointSettings(h *hello, modes map[string]coherence.Mode) *endpointSettings {
	s := &endpointSettings{service: h.Service, receives: h.Receive, version: h.Version, tooOld: h.isTooOldForDatabases(), modes: map[string]coherence.Mode{}}
	if h.Settings != nil {
		s.Settings = *h.Settings
	}
	maps.Copy(s.modes, modes)
	for _, name := range h.Exact {
		s.modes[name] = coherence.Exact
	}
	return s
}

// region returns the settings of a region that the endpoint has declared or created. whole is false
// if only the mode is known.
func (s *endpointSettings) region(name string) (r RegionSettings, whole bool) {
	r, whole = s.Regions[name]
	mode, exists := s.modes[name]
	if whole || !exists {
		return r, whole
	}
	r, whole = s.Regions[""]
	r.Mode.Value = mode.String()
	return r, whole
}

// differences compares this node's settings with those of a link's peer.
func (m *Mesh) differences(l *Link) []cache.SettingDifference {
	modes := map[string]coherence.Mode{}
	for _, r := range m.c.Regions() {
		modes[r.Name()] = r.Mode()
	}
	return compareSettings(newEndpointSettings(&l.ownHello, modes), newEndpointSettings(&l.peerHello, l.peer.sharedRegions()))
}

// compareSettings lists the differences between two endpoints' settings. It is symmetric, so that
// both ends of a link reach the same verdict.
func compareSettings(here, there *endpointSettings) []cache.SettingDifference {
	list := compareDatabases(here, there)
	for _, name := range sortedKeys(here.Regions, here.modes) {
		list = append(list, comparePuts(name, here, there)...)
		if name != "" {
			list = append(list, compareRegion(name, here, there)...)
		}
	}
	// Put differences that have an effect first, so that truncating the list drops the harmless
	// ones.
	slices.SortStableFunc(list, func(a, b cache.SettingDifference) int { return min(len(b.Effect), 1) - min(len(a.Effect), 1) })
	list = list[:min(len(list), maxDifferences)]
	for i := range list {
		d := &list[i]
		d.Key, d.There.Value, d.There.Where = Clean(d.Key, MaxName), Clean(d.There.Value, MaxName), Clean(d.There.Where, MaxName)
	}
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
func compareDatabases(here, there *endpointSettings) (list []cache.SettingDifference) {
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
		if shared && (here.service == there.service || forgotten) {
			d.Effect = "clients of these hosts do not see each other's keys"
		}
		list = append(list, d)
	}
	return list
}

func (s *endpointSettings) isLocal(region string) bool {
	return s.Regions[region].mode() == coherence.Local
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
func compareRegion(name string, here, there *endpointSettings) (list []cache.SettingDifference) {
	a, wholeHere := here.region(name)
	b, wholeThere := there.region(name)
	mode := a.mode()
	switch {
	case mode == "" || b.mode() == "":
		return nil
	case mode == coherence.Ordered && b.mode().Replicated() && there.tooOld:
		// The peer's release is too old for databases, which no setting can fix. LinkStatus.Trouble
		// tells the operator to upgrade.
		return nil
	case mode != b.mode():
		return []cache.SettingDifference{{Region: name, Key: health.ModeKey, Here: a.Mode, There: b.Mode, Effect: modeEffect(mode, b.mode(), here, there)}}
	case !wholeHere || !wholeThere || mode == coherence.Local || a.Witness || b.Witness:
		return nil
	case here.Light || there.Light: // A light host's limits, tiers and files are meant to differ.
		return nil
	}
	// A difference has an effect only if both sides hold replicas.
	holders := here.receives && there.receives
	add := func(key, unset string, x, y cache.Setting, effect string) {
		none := cache.Setting{Value: unset, Where: "default"}
		x, y = cmp.Or(x, none), cmp.Or(y, none)
		if !holders {
			effect = ""
		}
		if x.Value != y.Value {
			list = append(list, cache.SettingDifference{Region: name, Key: key, Here: x, There: y, Effect: effect})
		}
	}
	limit := limitEffect(mode, a.Tiered && b.Tiered)
	if !compatDefaultLimits(a.MaxObjects, b.MaxObjects, min(here.version, there.version)) {
		add("MaxObjects", "0", a.MaxObjects, b.MaxObjects, limit)
	}
	add("MaxBytes", "0", a.MaxBytes, b.MaxBytes, limit)
	add("Acks", "0", a.Acks, b.Acks, "whether a write succeeds, and whether the next read finds it, depends on the host")
	add("Strict", "false", a.Strict, b.Strict, "a node that is not strict can serve a value after its removal")
	add("lifetime", "unlimited", a.TTL, b.TTL, "") // harmless, because each element carries its own TTL
	add(health.PersistKey, "false", a.Persist, b.Persist, "")
	return list
}

// comparePuts reports a region, or jcs.default, in which a put invalidates on only one of two nodes.
// Services with different names may differ on purpose: one only loads values, and the other changes them.
func comparePuts(name string, here, there *endpointSettings) []cache.SettingDifference {
	a, b := here.Regions[name].Puts, there.Regions[name].Puts
	if a.Value == b.Value || a.Value == "" || b.Value == "" || here.service != there.service || !here.receives || !there.receives {
		return nil
	}
	return []cache.SettingDifference{{Region: cmp.Or(name, "jcs.default"), Key: "the effect of a put (IsLateral, UseLateral, IssueRemoveOnPut)",
		Here: a, There: b, Effect: "after a put on one host, the other host serves the old value"}}
}

// modeEffect describes the consequence of two nodes using different modes for a region, or returns
// "" if it is harmless.
func modeEffect(a, b coherence.Mode, here, there *endpointSettings) string {
	local := a == coherence.Local || b == coherence.Local
	switch {
	case local && here.service != there.service && here.Kind != there.Kind:
		return "" // another application has a private region of the same name
	case a.Consensus() || b.Consensus():
		return "these hosts do not serve the same contents"
	case a.Replicated() && b.Replicated():
		return "there is no single order of writes, so locks, counters and queues are not reliable"
	case !here.receives || !there.receives:
		return "" // a node that only sends keeps no copy that could be compared
	}
	return "what is written on one host is missing or stale on another"
}

// limitEffect describes the consequence of different memory limits for a region. It returns "" if
// an evicted element can be loaded again.
func limitEffect(mode coherence.Mode, tiered bool) string {
	switch {
	case mode.Consensus():
		return "the leader's limit applies, so the region can become full after an election"
	case mode.Replicated() && !tiered:
		return "the host with the smaller limit evicts keys that others still serve"
	}
	return ""
}

// Profile returns the peer's profile, or nil if the peer has sent none.
func (l *Link) Profile() *cache.Profile {
	if l.peerHello.Settings == nil {
		return nil
	}
	return l.peerHello.Settings.Profile
}
