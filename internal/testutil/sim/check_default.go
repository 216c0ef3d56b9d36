// SPDX-License-Identifier: Apache-2.0

//go:build ci

package sim

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// checkDefault checks the objects of default_clients.go against the recorded history and each
// host's final state.
func (c *cluster) checkDefault() {
	for _, l := range c.dataNodes() {
		a := &application{c: c, life: l}
		a.finalRead("bank", bankReads...)
		if !c.p.does("clock") {
			a.verify(absent(&call{request: "the last TTL"}, "limiter"))
		}
		c.checkJobs(l, "jobs", a.listStages())
		c.checkJobs(l, "events", a.streamStages())
		a.hangUp()
	}
	if c.p.Set.FullMemory {
		c.readPages()
	}
	if c.p.Set.Abandons {
		c.checkRegisters()
	}
	c.checkStreamOrder(push)
	c.checkStreamOrder(claim)
}

var streamID = regexp.MustCompile(`^(?:events )?(\d+)-(\d+)`)

// checkStreamOrder checks that stream IDs increase in the real-time order of the calls of kind k:
// push for additions, claim for deliveries.
func (c *cluster) checkStreamOrder(k callKind) {
	ids := map[*call][]int{}
	var calls []*call
	for _, o := range c.ordered.calls {
		if o.object != "events" || o.kind != k {
			continue
		}
		if id := streamID.FindStringSubmatch(o.reply); id != nil {
			ids[o], calls = []int{countOf(id[1]), countOf(id[2])}, append(calls, o)
		}
	}
	for i, o := range calls {
		for _, earlier := range calls[:i] {
			if earlier.ended < o.began && slices.Compare(ids[earlier], ids[o]) >= 0 {
				c.reportViolation("order: %s, after %s", o, earlier)
			}
		}
	}
}

// finalRead sends reads to a settled cluster, and returns the words of the reply. A missing answer
// is a violation.
func (a *application) finalRead(object string, requests ...string) []string {
	o := a.send(&call{object: object, kind: read}, requests...)
	if !o.answered() {
		a.c.reportViolation("availability: in the end %s", o)
	}
	return strings.Fields(o.reply)
}

// wrongReply explains why no Redis server could have given the call's reply, regardless of
// concurrent calls. It returns "" for a plausible reply.
func (o *call) wrongReply() string {
	switch {
	case !o.answered():
	case o.object == "bank" && o.kind == read:
		sum := 0
		for _, n := range o.counts() {
			sum += n
		}
		if sum != 0 {
			return fmt.Sprint("atomicity: the sum is ", sum)
		}
	case o.object == "ledger" && slices.Min(o.counts()) != slices.Max(o.counts()):
		return "atomicity: the counts differ"
	case o.object == "limiter":
		return o.wrongLimit()
	case o.kind == finish && o.reply != "1":
		return "once: the worker's job was not active"
	}
	return ""
}

// wrongLimit explains what is wrong with a reply of the rate limiter, or returns "". The reply
// consists of a TTL, one or more counts, and the TTL again. For a write, the reply of SET comes
// first.
func (o *call) wrongLimit() string {
	words := strings.Fields(o.reply)
	if o.kind == update {
		words = words[1:]
	}
	before, counts, after := words[0], words[1:len(words)-1], words[len(words)-1]
	switch {
	case before == "-1" || after == "-1":
		return "TTL: the limiter has none"
	case before != after, (before == "-2") != (counts[0] == "nil"):
		return "TTL: time has passed within a transaction or script"
	case countOf(counts[len(counts)-1]) != countOf(counts[0])+len(counts)-1:
		return "atomicity: the counts are not consecutive"
	}
	return ""
}

// A jobStage is a job's position in its workflow.
type jobStage int

const (
	waiting jobStage = iota
	active
	done
)

func (s jobStage) String() string { return [...]string{"waiting", "active", "done"}[s] }

// listStages returns where each job is.
func (a *application) listStages() map[string][]jobStage {
	stages := map[string][]jobStage{}
	for s := range done + 1 {
		for _, job := range a.finalRead("stages", fmt.Sprint("LRANGE ", s, " 0 -1")) {
			stages[job] = append(stages[job], s)
		}
	}
	return stages
}

// streamStages returns the stage of each job in the stream. A job is done if it was delivered to
// the consumer group and is not pending.
func (a *application) streamStages() map[string][]jobStage {
	stages := map[string][]jobStage{}
	entries := a.finalRead("events", "XRANGE events - +") // an ID, a field and a job each
	if len(entries) == 0 || len(entries)%3 != 0 {
		return stages
	}
	var pending []string
	delivered := -1
	group := a.finalRead("events", "XINFO GROUPS events")
	if i := slices.Index(group, "last-delivered-id"); i >= 0 {
		delivered = slices.Index(entries, group[i+1])
		pending = a.finalRead("events", "XPENDING events g - + 100000")
	}
	for i := 0; i < len(entries); i += 3 {
		job, s := entries[i+2], waiting
		if slices.Contains(pending, entries[i]) {
			s = active
		} else if i <= delivered {
			s = done
		}
		stages[job] = append(stages[job], s)
	}
	return stages
}

// checkJobs checks that each job is in exactly one stage, and that the recorded calls explain that
// stage. A call without an answer may have advanced one job by one stage.
//
// It marks the unanswered calls that evidently had no effect as notRun. The search for a linear
// order then need not try them at every position.
func (c *cluster) checkJobs(l *incarnation, object string, stages map[string][]jobStage) {
	calls := slices.DeleteFunc(slices.Clone(c.ordered.calls), func(o *call) bool { return o.object != object || o.refused() })
	// Index the calls by job. An unanswered claim may have taken any job, so these are only
	// counted.
	pushes, claims, finishes := map[string]*call{}, map[string]*call{}, map[string]*call{}
	openClaims := 0
	for _, o := range calls {
		switch {
		case o.kind == push:
			pushes[o.arg] = o
		case o.kind == finish:
			finishes[o.arg] = o
		case o.kind != claim, o.reply == "nil":
		case o.err != nil:
			openClaims++
		case claims[o.claimed()] != nil:
			c.reportViolation("once: a job has two workers: %s, and %s", claims[o.claimed()], o)
		default:
			claims[o.claimed()] = o
		}
	}
	unanswered := openClaims
	for job := range stages {
		if pushes[job] == nil {
			c.reportViolation("%s: %s has %s, which was never accepted", object, l, job)
		}
	}
	// Derive the stages that each job may be in from the last call that affected it.
	for job, pushed := range pushes {
		got, want := stages[job], []jobStage{waiting}
		switch finished := finishes[job]; {
		case finished != nil && finished.answered():
			want = []jobStage{done}
		case finished != nil:
			want = []jobStage{active, done}
		case claims[job] != nil:
			want = []jobStage{active}
		case len(got) == 0 && !pushed.answered():
			pushed.place = notRun
			continue
		case slices.Contains(got, active) && openClaims > 0:
			openClaims--
			want = []jobStage{active}
		}
		if len(got) != 1 || !slices.Contains(want, got[0]) {
			c.reportViolation("%s: %s has %s as %v, want one of %v", object, l, job, got, want)
		}
	}
	// If answered claims explain every active job, then no unanswered claim has taken one.
	for _, o := range calls {
		if o.kind == claim && o.err != nil && openClaims == unanswered {
			o.place = notRun
		}
	}
}
