// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

func TestAllowChange(t *testing.T) {
	limit := cache.SettingDifference{Region: "R", Key: "MaxObjects", Here: cache.Setting{Value: "1"}, There: cache.Setting{Value: "2"}, Effect: "evictions"}
	mode := cache.SettingDifference{Region: "R", Key: "Mode", Here: cache.Setting{Value: "exact"}, There: cache.Setting{Value: "replicate"}, Effect: "other contents"}
	for name, c := range map[string]struct {
		difference cache.SettingDifference
		unwritable string
		age        time.Duration
		wanted     int
		passes     bool
	}{
		"a limit, after a restart":     {difference: limit, passes: true},
		"a limit, long after it":       {difference: limit, age: rollingChangeWindow},
		"a limit and too few nodes":    {difference: limit, wanted: 3},
		"a limit and too few replicas": {difference: limit, unwritable: "too few replicas"},
		"a mode, which is unwritable":  {difference: mode, unwritable: "its mode is being changed", passes: true},
	} {
		st := cache.Status{Service: "web", Now: time.Time{}.Add(c.age), Regions: []cache.RegionStatus{{Region: "R", Ready: true, Unwritable: c.unwritable}},
			Endpoints: []cache.EndpointStatus{{ID: "1", Group: "g",
				Members: []cache.Member{{ID: "1", Node: "1", Receive: true}, {ID: "2", Node: "2", Receive: true}},
				Matrix:  []cache.Row{{ID: "1", Up: []string{"2"}}, {ID: "2", Up: []string{"1"}}},
				Links:   []cache.LinkStatus{{PeerID: "2", Protocol: "mesh", Differences: []cache.SettingDifference{c.difference}}}}}}
		r := Merge([]Answer{{Client: web.NewClient("web", ""), Status: st}}, c.wanted)
		if r.Complete {
			t.Errorf("%s: complete without --wait", name)
		}
		r.AllowChange()
		if r.Complete != c.passes || len(r.Faults) == 0 {
			t.Errorf("%s: complete %v, faults %v; want %v and a fault", name, r.Complete, r.Faults, c.passes)
		}
	}
}

func TestWaitingAgreesWithTheStatus(t *testing.T) {
	for _, c := range health.Conditions {
		r := Report{Status: &health.Status{Problems: []health.Problem{{Code: c.Code}}}}
		r.Complete = true
		if r.Settled() {
			t.Errorf("%s passes long after the start", c.Code)
		}
		r.restarted = true
		want, known := map[string]bool{"backup-failed": false, health.MemoryRefusing: false, "config-differs": true}[c.Code]
		if known && r.Settled() != want {
			t.Errorf("%s just after the start: passes %v", c.Code, !want)
		}
	}
}

func TestUnreadyNodeIsNamed(t *testing.T) {
	i := slices.IndexFunc(health.Conditions, func(c *health.Condition) bool { return c.Unready != "" })
	for nouns, want := range map[textfmt.Nouns]string{textfmt.Redis: "web1", textfmt.JCS: "service lateral"} {
		r := Report{Nouns: nouns}
		r.addProblem(health.Problem{Code: health.Conditions[i].Code, Host: "web1", Service: "lateral"})
		if !strings.HasPrefix(r.Notes[0], want+" is not ready") {
			t.Errorf("%q does not name %s", r.Notes, want)
		}
	}
}
