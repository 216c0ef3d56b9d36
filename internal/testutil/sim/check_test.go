// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"errors"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"lateral/internal/db/replication/view"
)

func TestUndecidedHistoryFails(t *testing.T) {
	for _, c := range []struct {
		final string
		limit int
		want  error
	}{{"3", maxSearch, nil}, {"9", maxSearch, errIllegal}, {"9", 100, errUndecided}, {"3", 2, errUndecided}} {
		history := []porcupine.Operation{{Input: &call{kind: read, reply: c.final}, Call: 1, Return: 2}}
		for range 8 {
			history = append(history, porcupine.Operation{Input: &call{kind: increment, err: errKilled}, Return: math.MaxInt64})
		}
		if err := checkLinearizable(redisObject, history, c.limit); !errors.Is(err, c.want) {
			t.Errorf("8 open increments that end in %s, within %d steps: %v, want %v", c.final, c.limit, err, c.want)
		}
	}
}

func TestReadsDoNotGoBackwards(t *testing.T) {
	for second, right := range map[string]bool{"1": true, "nil": false} {
		c := &cluster{ordered: orderedRun{calls: []*call{
			{object: "count", kind: increment, reply: "1", began: 0, ended: 9},
			{object: "count", kind: read, reply: "1", began: 1, ended: 2},
			{object: "count", kind: read, reply: second, began: 3, ended: 4},
		}}}
		c.checkLinearizable(nil)
		if (len(c.broken) == 0) != right {
			t.Errorf("reads of 1 and then %s: violations = %q, want valid = %v", second, c.broken, right)
		}
	}
}

func TestServiceIsChecked(t *testing.T) {
	const s = time.Second
	healthy, cutOff := &incarnation{}, &incarnation{}
	cut := &episode{period: period{0, 10 * s}, calm: 6 * s, troubles: []trouble{{pause: pauseForSilence, sick: []*incarnation{cutOff}}}}
	c := &cluster{p: &Plan{}, ordered: orderedRun{episodes: []*episode{cut}}}
	for name, x := range map[string]struct {
		call
		right bool
	}{
		"the majority goes on":         {call{life: healthy, ended: 3 * s}, true},
		"the majority is late":         {call{life: healthy, ended: 4 * s}, false},
		"the majority hangs up":        {call{life: healthy, err: errKilled}, false},
		"the minority waits":           {call{life: cutOff, ended: 10 * s}, true},
		"the minority goes on waiting": {call{life: cutOff, ended: 11*s + 1}, false},
		"the minority gives up":        {call{life: cutOff, ended: 4 * s, reply: "-LOADING"}, true},
		"the minority refuses at once": {call{life: cutOff, reply: "-LOADING"}, false},
		"a read takes a round trip":    {call{life: healthy, object: "idle", began: 11 * s, ended: 11*s + maxDelay}, false},
	} {
		x.kind, x.ready = read, true
		if why := c.poorService(&x.call); (why == "") != x.right {
			t.Errorf("%s: violation = %q, want valid = %v", name, why, x.right)
		}
	}
}

// During a failover, an ephemeral host may fail only a read that can have seen an uncommitted write.
func TestOnlyALostWriteExcusesAnEphemeralHost(t *testing.T) {
	const s = time.Second
	plan := &Plan{Nodes: 3, Set: Settings{Ephemeral: true}}
	voter, ephemeral := &incarnation{host: 2}, &incarnation{host: 3}
	failedRead := call{life: ephemeral, kind: read}
	pending := call{object: "count", kind: increment, began: 4 * s, ended: 6 * s}
	for name, x := range map[string]struct {
		failed, other call
		want          bool
	}{
		"a read during a write":            {failedRead, pending, true},
		"a read after an unanswered write": {failedRead, call{object: "count", kind: increment, began: 3 * s, ended: 3 * s, err: errKilled}, true},
		"a read after a committed write":   {failedRead, call{object: "count", kind: increment, began: 3 * s, ended: 4*s - 2*commitNotice}, false},
		"a write as the primary fails":     {failedRead, call{object: "count", kind: increment, began: 3 * s, ended: 4*s - commitNotice/2}, true},
		"a read before a write":            {failedRead, call{object: "count", kind: increment, began: 7 * s, ended: 8 * s}, false},
		"a read of another object":         {failedRead, call{object: "lock", kind: acquire, began: 4 * s, ended: 6 * s}, false},
		"a read during a read":             {failedRead, call{object: "count", kind: read, began: 4 * s, ended: 6 * s}, false},
		"a forwarded write":                {call{life: ephemeral, kind: increment}, pending, false},
		"a read on a voter":                {call{life: voter, kind: read}, pending, false},
	} {
		o := &x.failed
		o.object, o.began, o.ended, o.err, o.crossed, o.ready = "count", 5*s, 6*s, errKilled, true, true
		x.other.life = voter
		failover := &episode{period: period{4 * s, 10 * s}, calm: 6 * s, troubles: []trouble{{at: 4 * s, pause: pauseForSilence}}}
		c := &cluster{p: plan, ordered: orderedRun{episodes: []*episode{failover}, calls: []*call{&x.other, o}}}
		if why := c.poorService(o); (why == "") != x.want {
			t.Errorf("%s: violation = %q, want excused = %t", name, why, x.want)
		}
	}
}

// After a fault that can slow a host, the checker tolerates a short pause for a change of primary and, for
// a limited time, reads that are forwarded instead of served locally. It still rejects longer stalls, and
// tolerates neither after a plain crash.
func TestOnlyInjectedFaultsExcuseASlowHost(t *testing.T) {
	const s = time.Second
	for name, x := range map[string]struct {
		call
		slows, want bool
	}{
		"a handover after bad links":          {call{began: 7 * s, ended: 8 * s}, true, true},
		"a handover after a crash":            {call{began: 7 * s, ended: 8 * s}, false, false},
		"a stall after bad links":             {call{began: 7 * s, ended: 8*s + 1}, true, false},
		"a handover during the next fault":    {call{began: 9 * s, ended: 11 * s}, true, true},
		"a stall during the next fault":       {call{began: 9 * s, ended: 11*s + 1}, true, false},
		"a stall during the probation":        {call{began: 13 * s, ended: 14 * s}, true, false},
		"a relayed read during the probation": {call{object: "idle", began: 13 * s, ended: 13*s + maxDelay}, true, true},
		"a relayed read after the probation":  {call{object: "idle", began: 19 * s, ended: 19*s + maxDelay}, true, false},
		"a relayed read after a crash":        {call{object: "idle", began: 13 * s, ended: 13*s + maxDelay}, false, false},
	} {
		c := &cluster{p: &Plan{}, ordered: orderedRun{episodes: []*episode{
			{period: period{0, 6*s + aftermath}, calm: 6 * s, troubles: []trouble{{pause: pauseForSilence, slows: x.slows}}},
			{period: period{9 * s, 12 * s}, calm: 11 * s, troubles: []trouble{{at: 9 * s, pause: pauseForExit, ends: true}}},
		}}}
		x.life, x.kind, x.ready, x.unleased = &incarnation{}, read, true, true
		if why := c.poorService(&x.call); (why == "") != x.want {
			t.Errorf("%s: violation = %q, want excused = %v", name, why, x.want)
		}
	}
}

func TestWrongReplies(t *testing.T) {
	for _, c := range []struct {
		object string
		kind   callKind
		right  string
		wrong  []string
	}{
		{"bank", read, "-7 3 nil 4", []string{"-7 3 4 4", "-7 3 nil nil"}},
		{"limiter", read, "-2 nil -2", []string{"-1 3 -1", "1 nil 1", "1 3 0"}},
		{"limiter", update, "nil 0 4 5 0", []string{"nil 0 4 1 -1", "nil 2 4 6 2", "OK -2 1 2 -2"}},
		{"jobs", finish, "1", []string{"0", "2"}},
	} {
		for _, reply := range append(c.wrong, c.right) {
			o := &call{object: c.object, kind: c.kind, reply: reply}
			if why := o.wrongReply(); (why == "") != (reply == c.right) {
				t.Errorf("%s replies %s: the verdict is %q", c.object, reply, why)
			}
		}
	}
}

func TestJobsAreChecked(t *testing.T) {
	pushed, claimed := &call{kind: push, arg: "j", reply: "1"}, &call{kind: claim, reply: "j"}
	finished, open := &call{kind: finish, arg: "j", reply: "1"}, &call{kind: claim, err: errKilled}
	for name, x := range map[string]struct {
		calls []*call
		at    []jobStage
		right bool
	}{
		"finished":           {[]*call{pushed, claimed, finished}, []jobStage{done}, true},
		"its worker died":    {[]*call{pushed, open}, []jobStage{active}, true},
		"lost":               {[]*call{pushed, open}, nil, false},
		"never pushed":       {nil, []jobStage{waiting}, false},
		"claimed by no call": {[]*call{pushed}, []jobStage{active}, false},
		"two workers":        {[]*call{pushed, claimed, claimed}, []jobStage{active}, false},
		"half moved":         {[]*call{pushed, claimed}, []jobStage{active, waiting}, false},
		"active again":       {[]*call{pushed, claimed, finished}, []jobStage{active}, false},
	} {
		c := &cluster{ordered: orderedRun{calls: x.calls}}
		c.checkJobs(&incarnation{}, "", map[string][]jobStage{"j": x.at})
		if (len(c.broken) == 0) != x.right {
			t.Errorf("%s: violations = %q, want valid = %v", name, c.broken, x.right)
		}
	}
}

// maxExceptions is the number of exceptions to the simulator's checks that doc.go lists. Never raise it: if
// a simulation fails in a new way, fix the product.
const maxExceptions = 12

func TestExceptions(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Join(strings.Fields(strings.ReplaceAll(string(text), "\n//", " ")), " ")
	}
	var manual string
	for _, page := range []string{"guide/guarantees", "reference/failures", "reference/slow-hosts", "reference/valkey-tier", "reference/redis"} {
		manual += read("../../../docs/" + page + ".md")
	}
	_, list, _ := strings.Cut(read("doc.go"), "# Exceptions")
	list, _, _ = strings.Cut(list, " # ")
	if count := strings.Count(list, " - "); count != maxExceptions {
		t.Errorf("the package's comment lists %d exceptions, want %d", count, maxExceptions)
	}
	parts := strings.Split(list, `"`)
	if len(parts) < 3 {
		t.Fatal("the package's comment quotes no sentence")
	}
	for i := 1; i < len(parts); i += 2 {
		if !strings.Contains(manual, parts[i]) {
			t.Errorf("the manual lacks %q", parts[i])
		}
	}
}

func TestDeadPrimaryExcusesOnlyAnEarlierElection(t *testing.T) {
	elected := func(number uint64, replicaInSync bool) *view.View {
		hosts := []view.Host{{Current: true}, {Current: replicaInSync}}
		hosts[0].ID, hosts[1].ID = 1, 2
		return &view.View{Number: number, Primary: 1, Hosts: hosts, Epochs: make([]view.Epoch, 1)}
	}
	acceptedBeforeCheck := []view.ID{elected(5, false).ID()}
	for name, c := range map[string]struct {
		newest  *view.View
		excused bool
	}{
		"elected before the check":     {elected(5, false), true},
		"elected during the check":     {elected(6, false), false},
		"an in-sync replica is listed": {elected(5, true), false},
	} {
		s := survivalRun{sites: []*survivalHost{nil}, newest: c.newest} // no host runs
		if got := s.electedHostIsDown(acceptedBeforeCheck); got != c.excused {
			t.Errorf("%s: excused is %v, want %v", name, got, c.excused)
		}
	}
}
