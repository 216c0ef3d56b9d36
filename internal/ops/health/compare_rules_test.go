// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/setting"
)

// Each rule in ccf's table is applied to the value that an endpoint sends, with the released name and default.
func TestEveryRegionRuleIsApplied(t *testing.T) {
	end := func(r cache.RegionSettings) *LinkEnd {
		r.Mode.Value = "replicate"
		return &LinkEnd{Receives: true, EndpointSettings: cache.EndpointSettings{Regions: map[string]cache.RegionSettings{"R": r}}}
	}
	set := func(value string) cache.Setting { return cache.Setting{Value: value, Where: "cache.ccf:1"} }
	here := end(cache.RegionSettings{MaxObjects: set("1"), MaxBytes: set("2"), Acks: set("3"), Strict: set("true"), TTL: set("5s"), Persist: set("true")})
	type difference struct {
		key, here, there string
		harms            bool
	}
	var got []difference
	for _, d := range CompareLinkEnds(here, end(cache.RegionSettings{})) {
		got = append(got, difference{d.Key, d.Here.Value, d.There.Value, d.Effect != ""})
	}
	want := []difference{{"MaxObjects", "1", "0", true}, {"MaxBytes", "2", "0", true}, {"Acks", "3", "0", true}, {"Strict", "true", "false", true},
		{PersistKey, "true", "false", false}, {"lifetime", "5s", "unlimited", false}}
	if !slices.Equal(got, want) {
		t.Errorf("differences = %v, want %v", got, want)
	}
	for _, rule := range ccf.RegionRules() {
		if _, sent := new(cache.RegionSettings).Get(rule.Name); !sent {
			t.Errorf("%s has a rule, but no field in cache.RegionSettings", rule.Name)
		}
	}
}

// A default never conflicts with another node's default, but it is compared with a value that a line sets.
func TestDefaultsAreComparedOnlyWithWrittenValues(t *testing.T) {
	end := func(r cache.RegionSettings) *LinkEnd {
		r.Mode.Value = "replicate"
		return &LinkEnd{Receives: true, EndpointSettings: cache.EndpointSettings{Regions: map[string]cache.RegionSettings{"R": r}}}
	}
	linked := end(cache.RegionSettings{Defaults: map[string]string{"Acks": "linked"}})
	for acks, differences := range map[cache.Setting]int{{}: 0, {Value: "linked", Where: "f:1"}: 0, {Value: "0", Where: "f:1"}: 1} {
		if got := CompareLinkEnds(linked, end(cache.RegionSettings{Acks: acks})); len(got) != differences {
			t.Errorf("the default linked and %+v differ in %+v, want %d differences", acks, got, differences)
		}
	}
}

// Each setting in force that has a rule leads to exactly one condition when hosts differ in it.
func TestEveryRuleInForceHasACondition(t *testing.T) {
	codes := map[cache.AgreementRule]string{cache.MustAgree: configDiffers, cache.MayDiffer: "config-remark"}
	for _, row := range setting.All() {
		if !row.IsComparedInForce(false) || row.PerDatabase() {
			continue
		}
		host := func(value string) map[string]cache.Setting {
			return map[string]cache.Setting{row.Name: {Value: value, Where: "a flag"}}
		}
		cluster := &Cluster{Nodes: []cache.Status{{Differences: CompareInForce(host("1"), host("2"), "cluster")}}}
		var got []string
		for _, c := range configConditions {
			c.Find(cluster, func(Problem) { got = append(got, c.Code) })
		}
		if want := []string{codes[row.Hosts]}; !slices.Equal(got, want) {
			t.Errorf("hosts that differ in %s have the conditions %q, want %q", row.Name, got, want)
		}
	}
}
