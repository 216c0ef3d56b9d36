// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"testing"

	"lateral/internal/base/cache"
)

// evaluateHosts returns the status of a cluster whose hosts have the given statuses, as the first host
// sees it. Each host also reports the given sampled problems.
func evaluateHosts(names []string, statuses []cache.Status, sampled ...Problem) Status {
	var reports []Report
	for i := range statuses {
		n := &statuses[i]
		n.Host, n.Service, n.Databases = names[i], "lateral", map[string]string{"0": "RespDB0"}
		n.Regions = []cache.RegionStatus{{Region: "RespDB0", Mode: "ordered", Ready: true}}
		r := ReportOf(n, nil)
		for _, p := range sampled {
			r.Add(p)
		}
		reports = append(reports, r)
	}
	return Evaluate(&statuses[0], reports...)
}

func TestFullMemoryIsOneWarning(t *testing.T) {
	full := cache.Status{Memory: cache.MemoryStatus{Full: true}}
	s := evaluateHosts([]string{"web2", "web1", "web10"}, []cache.Status{full, full, full})
	_, warnings := s.Distinct()
	if s.Summary != "healthy, with 1 warning" || warnings[0].Text != "web1, web10 and web2: memory is full, and keys with a TTL are evicted" {
		t.Errorf("%s: %+v; want one memory warning for all hosts", s.Summary, warnings)
	}
	if len(s.Warnings) != 3 {
		t.Errorf("the JSON must keep the warning of each host: %+v", s.Warnings)
	}
}

func TestOnlyEqualProblemsAreMerged(t *testing.T) {
	failed := func(why string) cache.Status { return cache.Status{Backup: &cache.BackupStatus{Error: why}} }
	s := evaluateHosts([]string{"a", "b", "c"}, []cache.Status{failed("no directory"), failed("disk full"), failed("no directory")})
	problems, _ := s.Distinct()
	want := []string{"the regular backup of a has failed: no directory (also on c)", "the regular backup of b has failed: disk full"}
	if !slices.EqualFunc(problems, want, func(p Problem, text string) bool { return p.Text == text }) {
		t.Errorf("problems = %+v, want %q", problems, want)
	}
}

func TestOneCauseKeepsEachHostsSentence(t *testing.T) {
	s := evaluateHosts([]string{"a", "b"}, []cache.Status{{Memory: cache.MemoryStatus{Refusing: true}}, {Memory: cache.MemoryStatus{Refusing: true, Peer: "a/lateral"}}})
	problems, _ := s.Distinct()
	if len(problems) != 1 || !slices.Equal(problems[0].Details, []string{"b: memory is full at a, so writes are refused"}) {
		t.Errorf("problems = %+v, want one with host b's text as a detail", problems)
	}
}

// A tile shows the worst problem of its own topic. An unknown code from a newer peer must not leave all tiles green.
func TestTilesShowTheVerdict(t *testing.T) {
	s := Status{
		Problems: []Problem{{Code: "of-a-newer-peer", Level: Failure, Text: "x"}, {Code: MemoryRefusing, Level: Failure, Subject: "a", Text: "full"}},
		Warnings: []Problem{{Code: Slow, Level: Warning, Subject: "b"}},
	}
	for _, want := range []Tile{
		{Topic: TopicMesh, Level: Failure, Code: "of-a-newer-peer", Headline: "Problem", Detail: "x"},
		{Topic: TopicSpeed, Level: Failure, Code: MemoryRefusing, Headline: "Out of memory", Detail: "full; 1 more problem"},
		{Topic: TopicLoss},
	} {
		if got := (Tile{Topic: want.Topic}).Showing(&s); got != want {
			t.Errorf("tile = %+v, want %+v", got, want)
		}
	}
}

// The tile of requests is not green while a problem of another topic keeps clients from being served.
func TestTileOfRequestsShowsWhyClientsAreRefused(t *testing.T) {
	for _, c := range Conditions {
		s := Status{Problems: []Problem{c.Describe(Problem{})}}
		if got := (Tile{Topic: TopicSpeed}).Showing(&s); (c.obstacle || c.Code == TooFewCopies) && got.Level == OK {
			t.Errorf("with the problem %s, the tile of requests = %+v, want a warning or a failure", c.Code, got)
		}
	}
}
