// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

func clusterNode(name string, epoch uint64) Master { return Master{name, name, epoch} }

func halves(low, high Master) Claims { return Claims{{0, 99, low}, {100, Slots - 1, high}} }

func sentinelReport(addr string, epoch uint64) ClaimsReport {
	return ClaimsReport{Claims: AllSlots(Master{Addr: addr, Epoch: epoch})}
}

func reportOf(self Master, claims Claims) ClaimsReport {
	return ClaimsReport{Self: self.Node, Epochs: map[string]uint64{self.Node: self.Epoch}, Claims: claims}
}

func TestResolve(t *testing.T) {
	a, b, c, d := clusterNode("a", 1), clusterNode("b", 2), clusterNode("c", 3), clusterNode("d", 4)
	moved := Master{"elsewhere", "a", 1}
	for name, test := range map[string]struct {
		known    Claims
		reports  []ClaimsReport
		want     Claims
		conflict bool
	}{
		"the highest epoch beats a majority":   {nil, []ClaimsReport{sentinelReport("a", 0), sentinelReport("a", 0), sentinelReport("b", 1)}, sentinelReport("b", 1).Claims, false},
		"all reports are outdated":             {sentinelReport("b", 1).Claims, []ClaimsReport{sentinelReport("a", 0)}, sentinelReport("b", 1).Claims, true},
		"the same master with a lower epoch":   {sentinelReport("a", 2).Claims, []ClaimsReport{sentinelReport("a", 0)}, sentinelReport("a", 2).Claims, false},
		"a majority decides equal epochs":      {nil, []ClaimsReport{sentinelReport("a", 0), sentinelReport("b", 0), sentinelReport("b", 0)}, sentinelReport("b", 0).Claims, false},
		"an equal epoch replaces no master":    {sentinelReport("a", 0).Claims, []ClaimsReport{sentinelReport("b", 0)}, sentinelReport("a", 0).Claims, true},
		"another Cluster has the same epoch":   {AllSlots(a), []ClaimsReport{{Claims: AllSlots(clusterNode("x", 1))}}, AllSlots(a), true},
		"a tie keeps the master":               {sentinelReport("b", 0).Claims, []ClaimsReport{sentinelReport("a", 0), sentinelReport("b", 0)}, sentinelReport("b", 0).Claims, false},
		"each node knows one failover":         {halves(a, b), []ClaimsReport{reportOf(c, halves(c, b)), reportOf(d, halves(a, d))}, halves(c, d), false},
		"slots move to a lower epoch":          {halves(a, b), []ClaimsReport{reportOf(b, AllSlots(a)), reportOf(c, halves(a, b))}, AllSlots(a), false},
		"a master has forgotten its promotion": {AllSlots(b), []ClaimsReport{reportOf(clusterNode("b", 1), AllSlots(a))}, AllSlots(b), true},
		"a node has a new address":             {AllSlots(a), []ClaimsReport{reportOf(b, AllSlots(a)), reportOf(moved, AllSlots(moved))}, AllSlots(moved), false},
		"nobody reports some slots":            {halves(a, b), []ClaimsReport{reportOf(a, halves(a, b)[:1])}, halves(a, b), false},
	} {
		for range 2 {
			if got := resolveClaims(test.known, test.reports); !slices.Equal(got.Newest, test.want) || (got.Conflict != nil) != test.conflict {
				t.Errorf("%s: verdict = %+v, want %v and conflict %v", name, got, test.want, test.conflict)
			}
			slices.Reverse(test.reports)
		}
	}
}

// Given old and new slot assignments of a Redis Cluster in random order, resolveClaims always returns the newest
// assignment that it has seen.
func TestResolveNeverGoesBack(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		history := []Claims{halves(clusterNode("a", 1), clusterNode("b", 2))}
		for epoch := uint64(3); epoch < 20; epoch++ {
			next := slices.Clone(history[len(history)-1])
			next[random.IntN(2)].Master = clusterNode(fmt.Sprint(random.IntN(3)), epoch)
			history = append(history, next)
		}
		var known Claims
		latest := 0
		for range 10 {
			i, j := random.IntN(len(history)), random.IntN(len(history))
			known, latest = resolveClaims(known, []ClaimsReport{{Claims: history[i]}, {Claims: history[j]}}).Newest, max(latest, i, j)
			if !slices.Equal(known, history[latest]) {
				t.Fatalf("seed %d: masters = %v, want %v", seed, known, history[latest])
			}
		}
	}
}

func TestFollow(t *testing.T) {
	a, b, c := AllSlots(clusterNode("a", 1)), AllSlots(clusterNode("b", 2)), AllSlots(clusterNode("c", 3))
	for name, test := range map[string]struct{ own, before, after, want Claims }{
		"the log decides a tie":                      {AllSlots(clusterNode("x", 1)), a, a, a},
		"the primary has not accepted a lower epoch": {a, b, b, b},
		"a start":                                {nil, nil, b, b},
		"the log is ahead":                       {a, a, b, b},
		"the host is ahead":                      {c, a, b, c},
		"the primary has accepted a lower epoch": {c, b, a, a},
	} {
		if got := test.own.Follow(test.before, test.after); !slices.Equal(got, test.want) {
			t.Errorf("%s: claims = %v, want %v", name, got, test.want)
		}
	}
}

func TestStoredForm(t *testing.T) {
	const stored = `[{"addr":"a","node":"a","epoch":1,"slots":[[0,4],[9,9]]},{"addr":"b","epoch":2,"slots":[[5,8]]}]`
	want := Claims{{0, 4, clusterNode("a", 1)}, {5, 8, Master{Addr: "b", Epoch: 2}}, {9, 9, clusterNode("a", 1)}}
	if text, _ := json.Marshal(want); string(text) != stored {
		t.Errorf("encoded claims = %s, want %s", text, stored)
	}
	var got Claims
	if err := json.Unmarshal([]byte(stored), &got); err != nil || !slices.Equal(got, want) {
		t.Errorf("decoded claims = %v, %v; want %v", got, err, want)
	}
	for _, slots := range []string{"[-1,3]", "[3,2]", "[0,16384]", "[0,5],[5,6]"} {
		if json.Unmarshal([]byte(`[{"addr":"a","slots":[`+slots+`]}]`), &got) == nil {
			t.Errorf("the slots %s are accepted, want an error", slots)
		}
	}
}
