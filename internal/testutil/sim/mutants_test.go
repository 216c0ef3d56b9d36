// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// A mutant is the core without one of its rules.
type mutant struct {
	rule    string // what the edits take away
	flavour string // of the schedules that are to catch it; "": all
	edits   []edit
}

func one(rule, flavour, file, old, new string) mutant {
	return mutant{rule, flavour, []edit{{file, old, new}}}
}

// mutants are the rules, each with what takes it away. A text that is no
// longer found fails the test: the rule has moved, and so must its line here.
var mutants = []mutant{
	one("merge keeps the larger stamp", "replicated", "internal/region/check.go",
		"c.Stamp.Compare(has) > 0 && !(peer", "c.Stamp != has && !(peer"),
	one("clocks follow the stamps that they see", "replicated", "cache/stamp.go",
		"for s.Time > last && !c.last.CompareAndSwap(last, s.Time) {", "for false {"),
	one("a removal leaves a tombstone", "replicated", "internal/region/tombstone.go",
		"	if r.mode != Replicate || !h.shared {\n		if found {\n",
		"	if r.mode != Replicate || !h.shared || o != cache.LocalOnly {\n		if found {\n			if r.mode == Replicate {\n				r.undigest(prev)\n			}\n"),
	one("a removal of many leaves a floor", "replicated", "internal/region/remove.go",
		"	if !r.floors.raise(op, name, s, r.digest) {\n		return nil\n	}\n", ""),
	one("what a floor covers is not admitted", "replicated", "internal/region/check.go",
		"if v := r.floors.covers(c.Key, tagsOf(c), c.Stamp); v == keep || v == tombstone && peer {", "if v := keep; v == keep {"),
	{"a sync at the first meeting", "", []edit{
		{"internal/mesh/follow.go", "	l.m.frontier.Gap(l.peer.id)\n	l.syncShared()\n	return nil\n}\n\n// skip", "	return nil\n}\n\n// skip"},
		{"internal/mesh/frontier.go", "if l.m.frontier.Wants(l.peer.id, t.asked) {", "if false {"}}},
	{"a sync after a gap", "gaps", []edit{
		{"internal/mesh/follow.go", "		\"peer\", l.name(), \"dropped\", dropped)\n	l.syncShared()\n", "		\"peer\", l.name(), \"dropped\", dropped)\n"},
		{"internal/mesh/frontier.go", "if l.m.frontier.Wants(l.peer.id, t.asked) {", "if false {"}}},
	one("a periodic sync", "", "internal/mesh/serve_sync.go", "if l.own.ID < l.peerHello.ID {\n				l.syncShared()", "if false {\n				l.syncShared()"),
	one("an invalidated region starts empty after a gap", "gaps", "internal/mesh/follow.go", "dropped := l.m.dropStale()\n", "dropped := 0\n"),
	one("a peer that is gone without a goodbye is a gap", "invalidated", "internal/mesh/pursue.go",
		"\"peer\", p.name(), \"dropped\", m.dropStale())", "\"peer\", p.name(), \"dropped\", 0)"),
	one("a goodbye with changes that were not handed over is a gap", "gaps", "internal/mesh/receive.go",
		"if g.Leaving && g.Unread {", "if false {"),
	one("a fill needs its ticket", "invalidated", "internal/region/fill.go", "r.Held(c.Key) || r.invalid.void(hash, t) || foreign(c)", "r.Held(c.Key) || foreign(c)"),
	one("what a peer answers is kept only after a quiet time", "invalidated", "internal/region/fill.go",
		"foreign(c) && fromPeer(c.Origin) && t.last != 0 && now-t.last <= r.s.Quiet.Milliseconds()", "false"),
	one("while a link is down memory is bypassed after StaleMax", "invalidated", "internal/node/reads.go",
		"if since, ok := d.Since(); ok && time.Since(since) >= b.outage.staleMax {", "if since, ok := d.Since(); ok && since.IsZero() {"),
	one("of a bounded region the largest stamps stay", "bounded", "internal/region/new.go", "	case \"stamp\":\n		p = byStamp\n", "	case \"stamp\":\n		p = byAccess\n"),
	{"a link resumes where the peer stands", "", []edit{
		{"internal/mesh/follow.go", "if cur, err := log.Cursor(r.read + 1); err == nil {", "if cur, err := log.Cursor(log.Next()); err == nil {"},
		{"internal/mesh/follow.go", "if s.bad || seq == 0 || seq > p.received.Load()+1 {", "if s.bad {"}}},
	{"a receiver skips what it has", "", []edit{
		{"internal/mesh/follow.go", "if cur, err := log.Cursor(r.read + 1); err == nil {", "if cur, err := log.Cursor(st.First); err == nil {"},
		{"internal/mesh/follow.go", "if seq <= p.received.Load() {", "if false {"}}},
	one("a put waits for its acknowledgements", "", "internal/mesh/acks.go", "case have >= need:", "case true:"),
	one("an acknowledgement covers no change before a gap", "gaps", "internal/mesh/peer.go",
		"p.acked.Load() >= change && (change < p.lost.from || change >= p.lost.to)", "p.acked.Load() >= change"),
	one("only who applies changes acknowledges them", "", "internal/mesh/receive.go",
		"l.peer.ack(min(s.uint64(), l.m.c.Log.Next()-1))", "l.peer.ack(max(s.uint64(), l.m.c.Log.Next()-1))"),
	one("a strict region is served under leases only", "strict", "internal/node/strict.go",
		"return lease(time.Since(s.started)) < l }", "return lease(time.Since(s.started)) < l || true }"),
	one("a removal in a strict region waits until nobody serves what it removed", "strict", "internal/node/strict.go",
		"if err := m.Settle(ctx); err != nil {", "if err := ctx.Err(); m != nil && err != nil {"),
	one("a key of a strict region is held by all members while its source changes", "strict", "internal/node/strict.go",
		"	for _, m := range b.strict.meshes {\n		r, err := m.Hold(", "	for _, m := range b.strict.meshes[:0] {\n		r, err := m.Hold("),
	one("a vote for one taker binds", "sessions", "internal/node/take.go", "binds := ok && old.id", "binds := false && ok && old.id"),
	one("a taker needs more than half of all votes", "sessions", "internal/mesh/take.go", "{ return t.Of/2 + 1 }", "{ return 1 }"),
	one("a node that stops hands its sessions over", "sessions", "internal/node/node.go", "left = n.drain()", "left = nil"),
	one("a lifetime carries no value over a newer one", "lifetimes", "internal/region/lifetime.go",
		"	order := c.Stamp.Compare(prev.Stamp)\n", "	order := c.Stamp.Compare(prev.Stamp)\n	if came.LaterLife(&prev.Element) {\n		c.Stamp = next(prev.Stamp)\n		return false, false\n	}\n"),
	one("of two lifetimes the later counts", "lifetimes", "internal/region/lifetime.go",
		"	if !came.LaterLife(&prev.Element) ||", "	if true ||"),
	one("of two changes of a member the later counts", "members", "internal/collection/merge.go", "return !old.stamp.Before(m.stamp)", "return false"),
	one("a removed member leaves a tombstone", "members", "internal/collection/merge.go", "if now != 0 {", "if false {"),
	one("a lock is taken only where none is held", "locks", "internal/region/put.go",
		"	if conflicts(c, &prev, was) {\n		return cache.Reply{Conflict: true, Found: was, Element: prev.Element, Stamp: prev.Stamp}, false\n",
		"	if false {\n		return cache.Reply{}, false\n"),
	one("a release removes only the version that it has read", "locks", "internal/region/remove.go",
		"	if conflicts(c, &prev, was) {\n", "	if false {\n"),
	one("a disk hears of each removal", "disks", "internal/region/tell.go",
		"b.Gates) == TheRemoval {\n			ch := r.removal(op, key, s)\n			if b.Kind == cache.Disk",
		"b.Gates) == TheRemoval && b.Kind != cache.Disk {\n			ch := r.removal(op, key, s)\n			if b.Kind == cache.Disk"),
	one("an address is no identity", "replicated", "internal/mesh/successor.go",
		"		ok := seated\n", "		ok := seated || len(t.addrs) > 0 && m.ledElsewhere(t.addrs[0], p.ID)\n"),
	one("a miss of a session asks the peers", "sessions", "internal/node/make.go",
		"to.AllowGet, to.PutOnlyMode = true, false", ""),
}

// A proof is tests of another package that notice what schedules hardly find.
type proof struct{ pkg, tests string }

// model visits every order of what may happen to a few nodes and one key.
var model = proof{"internal/converge", "^(TestLateArrivals|TestLateFrontier|TestEveryOrder|TestAnyOrder)$"}

// proven are the rules that hold back the forgetting of removals, and who is a
// member of strict regions. What goes wrong without them takes a coincidence that
// a schedule has once in many thousands, and the model, or a story, in any case.
var proven = []struct {
	mutant
	by proof
}{
	{one("a tombstone is dropped when every member is known to have it, not when this node is", "removals", "internal/converge/stable.go",
		"		if m.waitedFor() {\n			s = min(s, m.told)\n", "		if false {\n			s = min(s, m.told)\n"), model},
	{one("the frontier is frozen over a gap until a sync", "removals", "internal/converge/frontier.go", "		if m.gap == 0 {\n", "		if true {\n"), model},
	{one("who has ended counts until all have compared what they have of it", "removals", "internal/converge/stable.go",
		"		if m.Standing != Counting { // its", "		if true { // its"), model},
	{one("who is silent counts on", "removals", "internal/converge/frontier.go",
		"f.change(id, func(m *member) { m.linked = false; f.depart(m) })", "f.change(id, func(m *member) { m.linked = false; m.Receives = false; m.heard = 1 << 62 })"), model},
	{one("what is everywhere is told by the members of now", "removals", "internal/converge/stable.go",
		"	return set, f.minHeard(), f.everywhere(), f.version\n", "	return set, f.minHeard(), f.stable.Load(), f.version\n"), model},
	{one("a frontier counts only over a superset of this node's members", "removals", "internal/converge/stable.go",
		"if _, ok := m.set[id]; !ok {", "if _, ok := m.set[id]; !ok && false {"), model},
	{one("strict regions count whom peers reckon with", "strict", "internal/mesh/members.go",
		"		if o.Standing == converge.Counting {\n", "		if o.Standing == converge.Counting && false {\n"), proof{"internal/node", "^TestStrictJoinerOfAPart$"}},
	{one("a lease is granted behind the set of members", "strict", "internal/mesh/grant.go", "	case !l.sentMemberSet():\n", "	case false:\n"), proof{"internal/mesh", "^TestLeaseBehindReckon$"}},
	{one("memory is emptied for a member that has ended elsewhere", "strict", "internal/mesh/members.go",
		"e.link == nil && e.counts() && m.frontier.Ended(id) {\n			dead", "e == nil {\n			dead"), proof{"internal/node", "^TestForget$"}},
	{one("a removal that was forgotten for want of room holds", "removals", "internal/region/stable.go",
		"	return !found && fromPeer(", "	return false && fromPeer("), proof{"internal/region", "^TestForgottenRemovalHolds$"}},
	{one("what a member never had is taken though removals were forgotten", "removals", "internal/region/stable.go",
		"(r.s.Had == nil || r.s.Had(c.Stamp))", "true"), proof{"internal/region", "^TestForgottenRemovalHolds$"}},
	{one("tombstones have a bound of their own", "bounded", "internal/region/table.go",
		"	return t.maxObjects >= 0 && t.elements.Load() >", "	return t.maxObjects >= 0 && t.elements.Load()+t.dead.Load() >"), proof{"internal/region", "^TestBoundOfTombstones$"}},
	{one("what replaced an older version and was pushed out keeps that out", "bounded", "internal/region/put.go",
		"r.mem.evictedNewer(c.Key, hash, c.Stamp)", "r.mem.evictedNewer(c.Key, hash, cache.Stamp{Time: 1 << 63})"), proof{"internal/region", "^TestBoundOfBytes$"}},
	{one("what peers answer with has not ended while others were waited for", "locks", "internal/node/reads.go",
		"e.Attr.Expired(e.Stamp.UnixMilli(), b.n.now(), b.n.now())", "false"), proof{"internal/node", "^TestMissWaitsPastLifetime$"}},
	{one("of two writes of one instant each keeps its lifetime", "locks", "cache/element.go",
		"order == 0 && e.Attr.LifeFrom == 0 && o.Attr.LifeFrom == 0", "false"), proof{"internal/region", "^TestLifetimesOfOneInstant$"}},
	{one("a disk of a node that was not the last is not believed", "disks", "internal/disk/disk.go",
		"c.Trust == TrustAlone && !d.last.Alone)", "false)"), proof{"internal/node", "^TestDiskComesBack$"}},
	{one("what was restored is dropped if peers have forgotten later removals", "disks", "internal/node/disks.go",
		"if life == nil || forgot == 0 ||", "if true || life == nil || forgot == 0 ||"), proof{"internal/node", "^TestLastIsDoubted$"}},
	{one("a removal of a key takes the older members of a newer collection", "members", "internal/region/collections_merge.go", "return h, next.Cut(came.Written())", "return h, next"),
		proof{"internal/region", "^TestConcurrentChangesOfASet$"}},
	{one("collections are synced in both directions", "members", "internal/converge/compare.go", "if ok && (e.Value.Form ==", "if false && (e.Value.Form =="),
		proof{"internal/converge", "^TestCollectionsGoBothWays$"}},
	{one("a removal of a hash takes fields that were written without knowing of it", "lifetimes", "fields/join.go",
		"	if n.ended(floor) {", "	if false {"), proof{"fields", "^TestJoin$"}},
}

// TestMutantsApply keeps the table of mutants in step with the code.
func TestMutantsApply(t *testing.T) {
	all := slices.Clone(mutants)
	for _, p := range proven {
		all = append(all, p.mutant)
	}
	for _, m := range all {
		t.Run(m.rule, func(t *testing.T) { overlay(t, t.TempDir(), m.edits) })
	}
}

// TestProven builds the packages without each of the rules of removals in turn and
// wants their own tests to notice.
func TestProven(t *testing.T) {
	which := wanted(t, len(proven))
	var all []mutant
	for _, p := range proven {
		all = append(all, p.mutant)
	}
	edits := schemata(t, all)
	for _, p := range proven {
		if which != "all" && !strings.Contains(p.rule, which) {
			continue
		}
		t.Run(p.rule, func(t *testing.T) {
			t.Setenv(activeEnv, p.rule)
			t.Setenv("LATERAL_EXHAUSTIVE", "1")
			cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-count=1", "-failfast", "-overlay", overlay(t, t.TempDir(), edits(p.mutant)),
				"-run", p.by.tests, "./"+p.by.pkg)
			cmd.Dir = module(t)
			out, err := cmd.CombinedOutput()
			at := strings.Index(string(out), "--- FAIL")
			if err == nil || at < 0 {
				t.Fatalf("the tests of %s did not notice that this rule is gone: %v\n%s", p.by.pkg, err, out)
			}
			progress("without %q: %.300s", p.rule, strings.ReplaceAll(string(out[at:]), "\n", " "))
		})
	}
}

// wanted says which mutants are to run, and skips the test if none are.
func wanted(t *testing.T, n int) string {
	which := os.Getenv(mutantsEnv)
	if which == "" && os.Getenv(schedulesEnv) != "" {
		which = "all"
	}
	if which == "" {
		t.Skipf("it builds and runs %d mutants: run it with %s=all", n, mutantsEnv)
	}
	return which
}

// mutantsEnv has TestMutants and TestProven run: "all", or a part of a rule's words.
const mutantsEnv = "LATERAL_MUTANTS"

// TestMutants builds the core without each of its rules in turn and wants a
// schedule to notice.
func TestMutants(t *testing.T) {
	which := wanted(t, len(mutants))
	edits := schemata(t, mutants)
	dir := t.TempDir() // one for all: go does not link a binary again that is up to date
	for _, m := range mutants {
		if which != "all" && !strings.Contains(m.rule, which) {
			continue
		}
		t.Run(m.rule, func(t *testing.T) {
			t.Setenv(activeEnv, m.rule)
			binary := buildIn(t, dir, edits(m))
			began, ran, caught := time.Now(), 0, report{}
			o := orders{From: max(caughtAt[m.rule], 1), Count: 1_000_000, Stop: true, Flavour: m.flavour, Until: began.Add(mutantTime)}
			children(t, binary, o, func(r report) {
				ran += r.Ran
				if len(r.Broken) > 0 && caught.Plan == "" {
					caught = r
				}
			})
			if caught.Plan == "" {
				t.Fatalf("%d schedules did not notice that this rule is gone", ran)
			}
			progress("without %q: seed %d: %.200s", m.rule, caught.Seed, caught.Broken[0])
		})
	}
}

// mutantTime bounds the search for a schedule that catches a mutant; most take
// a second.
const mutantTime = 3 * time.Minute

// caughtAt has seeds that are known to catch rare mutants. The search starts there, and goes on if
// a change of the code has altered the schedule.
var caughtAt = map[string]uint64{
	"a peer that is gone without a goodbye is a gap":                           2302,
	"what a peer answers is kept only after a quiet time":                      4039,
	"while a link is down memory is bypassed after StaleMax":                   12241,
	"an acknowledgement covers no change before a gap":                         5096,
	"a key of a strict region is held by all members while its source changes": 536,
	"a vote for one taker binds":                                               826,
	"a taker needs more than half of all votes":                                11474,
	"a node that stops hands its sessions over":                                2195,
	"a disk hears of each removal":                                             767,
	"an address is no identity":                                                848,
	"a miss of a session asks the peers":                                       1333,
}
