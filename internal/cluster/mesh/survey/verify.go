// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// Writes continue while replicas are compared, so two digests are hardly ever read at the same
// instant. To tell real differences from changes in flight, Verify takes four steps:
//
// First, it compares each peer's digest with the local digest. Where they differ, sketches yield
// the keys, as in a sync. Most of these suspect keys are only changes in flight. Second, it asks
// every member what it holds for the suspects. Third, every member waits until its earlier writes
// have been replicated.
//
// Fourth, it asks every member again. A member is missing an element if its state has not changed
// since the first query, is older than the newest state that any member held then, and another
// member still holds something that new.
//
// By then, everything written before the first step has arrived, so what is still missing is really
// missing. A tombstone that every member has received may already be purged on some members but not
// on others, which is not a difference.

const (
	// maxSuspects bounds the keys that appear to differ and that all members are then asked about.
	// Beyond it, the result says that there may be more differences.
	maxSuspects = 4096
	// maxVerifies is how many times the comparison is attempted if more than maxSuspects keys
	// appear to differ, but none is confirmed.
	maxVerifies = 3
	// maxPieces is the number of parts into which a region is split when it differs too much
	// for one sketch.
	maxPieces = 16
)

// Verify checks whether a replicated region is equal on all its members. It waits for peers as
// long as ctx allows, at most settleTimeout per step.
func (in *Inspector) Verify(ctx context.Context, region string) cache.RegionVerdict {
	for n := 1; ; n++ {
		v := &verification{in: in, suspects: map[string]bool{}}
		v.RegionVerdict = cache.RegionVerdict{Region: region, Endpoint: in.c.Endpoint, Verdict: cache.Unknown, At: in.c.Now().UTC()}
		v.run(ctx)
		if !v.again || n == maxVerifies || ctx.Err() != nil {
			return v.RegionVerdict
		}
	}
}

// A verification holds the state of one attempt to verify a region.
type verification struct {
	cache.RegionVerdict
	in       *Inspector
	r        mesh.Region
	hosts    []Host
	links    []*mesh.Link
	suspects map[string]bool
	// again is set if too many keys appeared to differ to reach a verdict, so that another attempt
	// is worthwhile.
	again bool
}

func (v *verification) run(ctx context.Context) {
	v.r = v.in.mesh.ExistingRegion(v.Region)
	if v.in.own.Hosts != nil {
		v.hosts = v.in.own.Hosts(v.Region)
	}
	own, knows := v.r.(KeyInspector)
	switch {
	case v.r == nil:
		v.addReason("this host has no %s", textfmt.Region(v.Region))
		return
	case v.isWitness(v.in.c.Node):
		v.addReason("this host is a witness, and has no copy to compare")
		return
	case !v.r.Mode().Replicated() || !knows:
		v.addReason("this region is not replicated: each node holds what it loaded itself, so there is nothing to compare")
		return
	}
	v.Members = []cache.VerifyMember{{Name: v.in.mesh.Name(), ID: v.in.mesh.ID().String(), Digest: v.r.Digest().Root().String(), Elements: own.Size()}}
	v.collectMembers()
	// Compare the digests with all peers in parallel.
	var all sync.WaitGroup
	found := make([]digestComparison, len(v.links))
	for i, l := range v.links {
		all.Go(func() { found[i] = v.compare(ctx, l) })
	}
	all.Wait()
	// Merge the differing keys into one bounded set of suspects.
	for i, f := range found {
		v.Members[1+i].Digest, v.Members[1+i].Elements = f.digest, f.elements
		if f.err != nil {
			v.markUnreachable(&v.Members[1+i], f.err)
		}
		v.More = v.More || f.more
		for _, k := range f.keys {
			v.suspects[k] = true
			if len(v.suspects) >= maxSuspects {
				v.More = true
				break
			}
		}
	}
	if len(v.suspects) > 0 && ctx.Err() == nil {
		v.checkSuspects(ctx)
	}
	v.setVerdict()
}

// collectMembers lists the members that hold the region, whether or not they are linked.
func (v *verification) collectMembers() {
	in := v.in
	var missing []cache.VerifyMember
	v.links, _ = in.memberList.ReplicaLinks(v.Region)
	v.links = slices.DeleteFunc(v.links, func(l *mesh.Link) bool { return v.isWitness(l.Member().Node()) || !l.MayHoldReplica(v.r) })
	known := map[cache.NodeID]bool{in.mesh.ID(): true}
	for _, l := range v.links {
		known[l.Member().ID()] = true
		v.Members = append(v.Members, cache.VerifyMember{Name: l.Member().Name(), ID: l.Member().ID().String()})
	}
	// The cluster's host list is authoritative. Without one, find the unlinked members through
	// discovery and the mesh's member set.
	if v.hosts != nil {
		v.addUnlinkedHosts()
		return
	}
	for _, p := range in.c.Directory.Peers() {
		if known[p.ID] || !p.Receive || (p.ID != 0 && in.isNonReplica(p.ID, v.Region)) {
			continue
		}
		name := p.Host + "/" + p.Service + "." + p.Endpoint
		if p.Service == "" {
			name = fmt.Sprint(p.Addrs)
		}
		missing = append(missing, cache.VerifyMember{Name: name, ID: p.ID.String(), Why: "it is not linked"})
		known[p.ID] = p.ID != 0
	}
	v.Members = append(v.Members, v.silentMembers(known)...)
	for _, x := range missing {
		v.addReason("%s is not linked, so its contents are unknown", textfmt.Host(x.Name))
	}
	v.Members = append(v.Members, missing...)
}

// silentMembers returns the members that discovery has dropped but that are not known to have
// exited. They may return with their elements.
func (v *verification) silentMembers(known map[cache.NodeID]bool) (out []cache.VerifyMember) {
	set, _, _, _ := v.in.frontier.Set()
	for _, s := range set {
		if known[s.ID] || s.Standing != converge.Counting || !s.Receives || v.in.isNonReplica(s.ID, v.Region) {
			continue
		}
		x := cache.VerifyMember{Name: v.in.memberList.NameOf(s.ID), ID: s.ID.String(), Why: "it is unreachable, and may still be running"}
		v.addReason("%s is unreachable, and may still be running", textfmt.Host(x.Name))
		out = append(out, x)
	}
	return out
}

// isNonReplica reports whether a member is known not to replicate a region.
func (in *Inspector) isNonReplica(member cache.NodeID, region string) bool {
	p := in.memberList.Find(member)
	if p == nil {
		return false
	}
	l := p.Link()
	return p.IsWithout(region) || (l != nil && !l.Receives())
}

func (v *verification) isWitness(process cache.NodeID) bool {
	return slices.ContainsFunc(v.hosts, func(h Host) bool { return h.Witness && h.Process == process })
}

// addUnlinkedHosts adds the replicas in the cluster's host list that have no link. Processes
// outside that list need not be considered, because they cannot come back with data.
func (v *verification) addUnlinkedHosts() {
	for _, h := range v.hosts {
		linked := slices.ContainsFunc(v.in.memberList.Linked(), func(p *mesh.Member) bool { return p.Node() == h.Process })
		if !linked && !h.Witness && h.Process != v.in.c.Node {
			v.addReason("%s is not linked, so its contents are unknown", textfmt.Host(h.Name))
			v.Members = append(v.Members, cache.VerifyMember{Name: h.Name, ID: h.Process.String(), Why: "it is not linked"})
		}
	}
}

// A digestComparison is the result of comparing a region's digest with one peer.
type digestComparison struct {
	digest   string
	elements int
	keys     []string
	more     bool
	err      error
}

// compare finds the keys whose elements differ between this node and the peer.
func (v *verification) compare(ctx context.Context, l *mesh.Link) (c digestComparison) {
	c.more, c.err = v.compareRange(ctx, l, converge.All, &c)
	return c
}

// compareRange compares a range of digest buckets with the peer, and adds the differing keys to c.
// more reports that there were too many differences to list.
func (v *verification) compareRange(ctx context.Context, l *mesh.Link, g converge.Range, c *digestComparison) (more bool, err error) {
	d := v.r.Digest()
	// Try larger and larger sketches, until one is large enough to decode the differences.
	for level := converge.FirstLevel; level != 0 && level <= maxRequestLevel; level = converge.NextLevel(level) {
		salt := uint64(0)
		if level > converge.KeptLevel || g != converge.All {
			// Vary the salt, so that two hashes that collided at one level do not collide again.
			salt = uint64(level)
		}
		ours := d.Sum(g)
		a, err := v.in.inspect(ctx, l, request{Kind: kindSum, Region: v.Region, From: g.From, To: g.To, Sum: [2]word{word(ours[0]), word(ours[1])}, Level: level, Salt: word(salt)})
		if err != nil {
			return false, err
		}
		if g == converge.All {
			c.digest, c.elements = converge.Sum{uint64(a.Sum[0]), uint64(a.Sum[1])}.String(), a.Elements
		}
		if len(a.Sketch) == 0 {
			return false, nil
		}
		cells := converge.Sketch(converge.ReadWords(&valuecodec.Reader{Rest: string(a.Sketch)}, converge.CellsOf(level)))
		if len(cells) != converge.CellsOf(level) {
			return false, fmt.Errorf("%w: a sketch of %d bytes", mesh.ErrProtocol, len(a.Sketch))
		}
		// Subtracting the local sketch leaves the hashes of the elements that only one side has.
		cells.Minus(converge.SketchFor(d, v.r, g, level, salt))
		theirs, mine, ok := cells.Decode()
		if !ok {
			continue
		}
		if len(theirs)+len(mine) == 0 && salt == 0 {
			// The sums differ but the sketches do not. Either a change was being applied, or two
			// hashes collide.
			continue
		}
		// Look up the keys for the hashes that only this node has, and ask the peer for the keys of
		// the others.
		for _, e := range converge.Find(d, v.r, g, salt, mine, isLiveOrRemoved(v.in.c.Now())) {
			c.keys = append(c.keys, e.Key)
		}
		if len(theirs) == 0 {
			return false, nil
		}
		a, err = v.in.inspect(ctx, l, request{Kind: kindFind, Region: v.Region, From: g.From, To: g.To, Salt: word(salt), Words: converge.AppendWords(nil, theirs)})
		if err != nil {
			return false, err
		}
		for _, k := range a.Keys {
			c.keys = append(c.keys, string(k))
		}
		return a.More, nil
	}
	// Even the largest sketch was too small. Split the whole region into ranges, but do not split a
	// range again.
	if g != converge.All {
		return true, nil
	}
	for _, g := range g.Split(maxPieces) {
		if len(c.keys) >= maxSuspects {
			return true, nil
		}
		truncated, err := v.compareRange(ctx, l, g, c)
		more = more || truncated
		if err != nil {
			return more, err
		}
	}
	return more, nil
}

// setVerdict derives the verdict from the differences and the problems found.
func (v *verification) setVerdict() {
	slices.SortFunc(v.Differences, func(a, b cache.Difference) int { return cmp.Compare(a.Raw, b.Raw) })
	v.Total = len(v.Differences)
	v.Differences = v.Differences[:min(v.Total, cache.MaxDifferences)]
	switch {
	case v.Total > 0:
		v.Verdict = cache.Different
	case len(v.Why) > 0:
	case v.More:
		v.again = true
		v.addReason("there are too many writes at the moment: try again when there is less traffic")
	default:
		v.Verdict = cache.Equal
		if len(v.Members) == 1 {
			v.addReason("no other host is known")
		}
	}
	v.More = v.More && v.Total > 0
}

func (v *verification) markUnreachable(member *cache.VerifyMember, err error) {
	member.Why = err.Error()
	v.addReason("%s could not be asked: %s", textfmt.Host(member.Name), member.Why)
}

func (v *verification) addReason(format string, args ...any) {
	v.Why = append(v.Why, fmt.Sprintf(format, args...))
}

// memberKnowledge holds what one member knows about the keys that appear to differ, or why the
// member could not be asked.
type memberKnowledge struct {
	byKey map[string]cache.Known
	err   error
}

// checkSuspects finds out which of the keys that appear to differ really do. It queries all
// members, waits for the writes in flight to be replicated, and queries again.
func (v *verification) checkSuspects(ctx context.Context) {
	keys := slices.Sorted(maps.Keys(v.suspects))
	first := v.queryMembers(ctx, keys)
	if v.recordFailures(first) {
		return
	}
	keys = slices.DeleteFunc(keys, func(k string) bool { return len(membersLacking(k, first, nil)) == 0 })
	if len(keys) == 0 {
		return
	}
	if errs := v.awaitReplication(ctx); len(errs) > 0 {
		v.Why = append(v.Why, errs...)
		return
	}
	second := v.queryMembers(ctx, keys)
	if v.recordFailures(second) {
		return
	}
	for _, k := range keys {
		if without := membersLacking(k, second, first); len(without) > 0 {
			v.Differences = append(v.Differences, v.difference(k, second, without))
		}
	}
}

// recordFailures records the members that could not be asked, and reports whether there were any.
func (v *verification) recordFailures(t []memberKnowledge) (some bool) {
	for i, k := range t {
		if k.err != nil && v.Members[i].Why == "" {
			v.markUnreachable(&v.Members[i], k.err)
		}
		some = some || k.err != nil
	}
	return some
}

// queryMembers asks all members what they know about keys. The result holds this node first,
// followed by the peers in the order of v.links.
func (v *verification) queryMembers(ctx context.Context, keys []string) []memberKnowledge {
	out := make([]memberKnowledge, 1+len(v.links))
	var all sync.WaitGroup
	all.Go(func() {
		out[0].byKey = map[string]cache.Known{}
		ctx, cancel := context.WithTimeout(ctx, settleTimeout)
		defer cancel()
		for _, k := range keys {
			if out[0].byKey[k], out[0].err = v.in.knownCommitted(ctx, v.r.(KeyInspector), k); out[0].err != nil {
				return
			}
		}
	})
	for i, l := range v.links {
		all.Go(func() { out[1+i].byKey, out[1+i].err = v.in.askKnown(ctx, l, v.Region, keys, true) })
	}
	all.Wait()
	return out
}

// awaitReplication waits until every member's earlier writes have been replicated. It returns a
// reason for each member that could not confirm this.
func (v *verification) awaitReplication(ctx context.Context) (why []string) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout+time.Second)
	defer cancel()
	errs := make([]error, 1+len(v.links))
	var all sync.WaitGroup
	all.Go(func() { _, errs[0] = v.in.answer(ctx, cache.FullPeer, &request{Kind: kindSettle}) })
	for i, l := range v.links {
		all.Go(func() { _, errs[1+i] = v.in.inspect(ctx, l, request{Kind: kindSettle}) })
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			why = append(why, "not all writes of "+v.Members[i].Name+" have reached every node: "+err.Error())
		}
	}
	return why
}

// membersLacking returns the indexes of the members that are missing the newest version of a key,
// which another member holds. It compares the members' current answers. If earlier answers are
// given too, it returns only members whose state has not changed in between.
func membersLacking(key string, now, before []memberKnowledge) (without []int) {
	top := cache.Stamp{}
	past := before
	if past == nil {
		past = now
	}
	// Find the newest version that any member held at the first query.
	for _, t := range past {
		if k := t.byKey[key]; k.State != cache.KnownExpired && k.State != cache.KnownForgotten && k.Newest().Compare(top) > 0 {
			top = k.Newest()
		}
	}
	for i, t := range now {
		k, old := t.byKey[key], past[i].byKey[key]
		// A collection can differ even though the stamps are equal.
		if k.Stamp == old.Stamp && k.Checksum == old.Checksum && slices.ContainsFunc(now, func(o memberKnowledge) bool { return contentsDiffer(k, o.byKey[key]) }) {
			without = append(without, i)
			continue
		}
		// Skip a member that is up to date, or whose state changed between the two queries.
		if !k.Newest().Before(top) || k.Newest() != old.Newest() || k.State != old.State {
			continue
		}
		if slices.ContainsFunc(now, func(o memberKnowledge) bool { h := o.byKey[key]; return supersedes(&h, &k, top) }) {
			without = append(without, i)
		}
	}
	return without
}

// contentsDiffer reports whether two replicas of a collection have the same stamp but different
// contents. Either replica may be missing a change.
func contentsDiffer(a, b cache.Known) bool {
	return a.Stamp == b.Stamp && a.Checksum != b.Checksum && a.Checksum != 0 && b.Checksum != 0
}

// supersedes reports whether one member's state of a key, h, shows that another member with the
// state behind is missing something. That requires h to be a value or a removal that is at least as
// new as the stamp top.
func supersedes(h, behind *cache.Known, top cache.Stamp) bool {
	switch {
	case h.Newest().Before(top), h.State == cache.KnownForgotten, h.State == cache.KnownExpired:
		return false
	case h.State == cache.KnownTombstone && hasEnded(behind):
		return false
	case h.Removed():
		holds := behind.State == cache.KnownLive
		// A missing tombstone matters only if the member still has the value, or if the tombstone
		// is too new to have been purged.
		return holds || h.Newest().Time > behind.Stable
	}
	return h.State == cache.KnownLive
}

// hasEnded reports whether an element has expired or was removed. Each member drops an expired
// element only when it next encounters it, so the tombstones may appear at different times and have
// different stamps.
func hasEnded(k *cache.Known) bool {
	return k.State == cache.KnownExpired || k.State == cache.KnownTombstone
}

func (v *verification) difference(key string, t []memberKnowledge, without []int) cache.Difference {
	d := cache.Difference{KeyName: cache.NameKey(key), Raw: key}
	for i, k := range t {
		h := cache.Holding{Member: v.Members[i].Name, Own: i == 0, Known: k.byKey[key]}
		h.Writer = v.in.memberList.WriterName(h.Stamp.Node)
		d.Held = append(d.Held, h)
	}
	for _, i := range without {
		d.Lacked = append(d.Lacked, v.Members[i].Name)
	}
	return d
}
