// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/mesh"
)

// answer handles an inspection request.
func (in *Inspector) answer(ctx context.Context, asker cache.PeerRole, q *request) (*response, error) {
	if q.Kind == kindSettle {
		ctx, cancel := context.WithTimeout(ctx, settleTimeout)
		defer cancel()
		return &response{}, in.awaitDelivered(ctx)
	}
	if q.Kind == kindHistory && in.own.History != nil {
		a, err := in.own.History(ctx, asker, q.History)
		return &response{History: a}, err
	}
	if q.Kind == kindSurvey {
		s, err := in.answerSurvey(ctx, cache.NodeID(q.Of))
		return &response{Survey: s}, err
	}
	// The remaining kinds refer to a region. Look it up with ExistingRegion, because a request must
	// not create one.
	r := in.mesh.ExistingRegion(q.Region)
	k, knows := r.(KeyInspector)
	switch {
	case r == nil:
		return nil, fmt.Errorf("it has no %.107s", textfmt.Region(q.Region))
	case !knows:
		return nil, fmt.Errorf("its region %.100s does not support this request", q.Region)
	case q.Kind == kindKeys:
		return in.answerKeys(ctx, k, q)
	case !r.Mode().Replicated():
		return nil, fmt.Errorf("its region %.100s is not replicated", q.Region)
	case q.From < 0 || q.From > q.To || q.To > converge.Buckets || q.Level < 0 || q.Level > maxRequestLevel:
		return nil, fmt.Errorf("a request for buckets %d to %d of %d by a sketch of level %d", q.From, q.To, converge.Buckets, q.Level)
	}
	// Only sum and find are left, and both work on a range of digest buckets.
	g := converge.Range{From: q.From, To: q.To}
	switch q.Kind {
	case kindSum:
		sum := r.Digest().Sum(g)
		a := &response{Sum: [2]word{word(sum[0]), word(sum[1])}, Elements: k.Size()}
		if a.Sum != q.Sum {
			a.Sketch = converge.AppendWords(nil, converge.SketchFor(r.Digest(), r, g, q.Level, uint64(q.Salt)))
		}
		return a, nil
	case kindFind:
		return in.answerFind(r, g, q)
	}
	return nil, fmt.Errorf("a request of kind %.40q", q.Kind)
}

func (in *Inspector) answerKeys(ctx context.Context, k KeyInspector, q *request) (*response, error) {
	if len(q.Keys) > maxRequestKeys {
		return nil, fmt.Errorf("a request for %d keys, at most %d are allowed", len(q.Keys), maxRequestKeys)
	}
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	a := &response{Known: make([]cache.Known, len(q.Keys))}
	for i, key := range q.Keys {
		if !q.Committed {
			a.Known[i] = k.Known(in.c.Now().UnixMilli(), string(key))
			continue
		}
		var err error
		if a.Known[i], err = in.knownCommitted(ctx, k, string(key)); err != nil {
			return nil, err
		}
	}
	return a, nil
}

// knownCommitted returns the state of a key without the writes of a running transaction or script.
func (in *Inspector) knownCommitted(ctx context.Context, k KeyInspector, key string) (cache.Known, error) {
	if r, ok := k.(TransactionalRegion); ok {
		return r.KnownCommitted(ctx, in.c.Now, key)
	}
	return k.Known(in.c.Now().UnixMilli(), key), nil
}

func (in *Inspector) answerFind(r mesh.Region, g converge.Range, q *request) (*response, error) {
	words := converge.ReadWords(&valuecodec.Reader{Rest: string(q.Words)}, converge.CellsOf(maxRequestLevel))
	a, room := &response{}, maxRequestBytes
	for _, e := range converge.Find(r.Digest(), r, g, uint64(q.Salt), words, isLiveOrRemoved(in.c.Now())) {
		room -= len(e.Key)
		if room < 0 || len(a.Keys) >= maxSuspects {
			a.More = true
			break
		}
		a.Keys = append(a.Keys, []byte(e.Key))
	}
	return a, nil
}

// awaitDelivered waits until all linked peers have applied everything written on this node before
// the call, or hold newer values. It returns an error if a link closes or ctx is done first.
func (in *Inspector) awaitDelivered(ctx context.Context) error {
	if err := in.awaitLogged(ctx); err != nil {
		return err
	}
	last := in.mesh.Logged()
	for _, p := range in.memberList.Linked() {
		if err := p.WaitHolds(ctx, last); err != nil {
			return err
		}
	}
	if in.own.Committed == nil {
		return nil
	}
	return in.own.Committed(ctx)
}

// awaitLogged waits until every change that has already been given a version is in the log. The
// wait is needed because a range removal is visible in the region before it is logged.
func (in *Inspector) awaitLogged(ctx context.Context) error {
	if in.c.Clock == nil {
		return nil
	}
	after := cache.StampAt(in.c.Now().UnixMilli()+1, 0).Time
	for in.c.Clock.Settled(in.c.Now().UnixMilli()) < after {
		sleep.For(ctx, time.Millisecond)
		if ctx.Err() != nil {
			return fmt.Errorf("writes on %s do not finish: %w", textfmt.Host(in.mesh.Name()), ctx.Err())
		}
	}
	return nil
}

// receiveRequest handles a peer's inspection request in a goroutine of its own.
func (in *Inspector) receiveRequest(l *mesh.Link, s *mesh.Payload) error {
	number := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	var q request
	if err := s.JSON(&q); err != nil {
		return err
	}
	if l.Forbids(in.mesh.ExistingRegion(q.Region)) {
		refuse(l, number)
		return nil
	}
	// Each request may scan a whole region, so limit how many run at once per link.
	pending := in.pending(l)
	count := pending.Add(1)
	if count > maxPending {
		pending.Add(-1)
		l.Out.Queue(numberedJSONFrame(frameSaw, number, response{Error: "it is busy with other requests"}))
		return nil
	}
	// Answer in a separate goroutine, because the read loop must not block.
	in.mesh.Go(func(ctx context.Context) {
		defer pending.Add(-1)
		a, err := in.answer(ctx, l.Role(), &q)
		if err != nil {
			a = &response{Error: err.Error()}
		}
		l.Out.Queue(numberedJSONFrame(frameSaw, number, a))
	})
	return nil
}

func refuseRequest(l *mesh.Link, s *mesh.Payload) error {
	refuse(l, s.Uint64())
	return nil
}

func refuse(l *mesh.Link, number uint64) {
	l.Out.QueueRefusal(numberedJSONFrame(frameSaw, number, response{Error: fmt.Sprintf("it does not answer this request from %v", l.Role())}))
}

// answerSurvey returns a member's survey result. If target is 0 or this endpoint, it runs the probe
// here. Otherwise it forwards the request to that member, which must be linked.
func (in *Inspector) answerSurvey(ctx context.Context, target cache.NodeID) (*cache.Surveyed, error) {
	if target != 0 && target != in.mesh.ID() {
		p := in.memberList.Find(target)
		if p == nil {
			return nil, errGone
		}
		if l := p.Link(); l != nil {
			return in.requestSurvey(ctx, l, 0)
		}
		return nil, errGone
	}
	if in.own.Probe == nil {
		return nil, errNoSurvey
	}
	s := in.own.Probe(ctx)
	s.Regions, s.Skew = map[string]string{}, map[string]time.Duration{}
	for _, r := range in.c.Regions() {
		s.Regions[r.Name()] = r.Mode().String()
	}
	for _, p := range in.memberList.Linked() {
		s.Linked = append(s.Linked, p.ID().String())
		s.Skew[p.ID().String()] = p.Skew()
	}
	slices.Sort(s.Linked)
	return &s, nil
}

// sanitizeSurvey truncates the lists in a peer's survey, and makes its texts safe to display.
func sanitizeSurvey(s *cache.Surveyed) *cache.Surveyed {
	s.Interfaces = s.Interfaces[:min(len(s.Interfaces), maxSurveyed)]
	for i := range s.Interfaces {
		x := &s.Interfaces[i]
		x.Name, x.Addr, x.Reason = mesh.Clean(x.Name, mesh.MaxReason), mesh.Clean(x.Addr, mesh.MaxReason), mesh.Clean(x.Reason, mesh.MaxReason)
	}
	s.Heard = s.Heard[:min(len(s.Heard), maxSurveyed)]
	for i := range s.Heard {
		x := &s.Heard[i]
		x.ID, x.Interface, x.From = mesh.Clean(x.ID, mesh.MaxReason), mesh.Clean(x.Interface, mesh.MaxReason), mesh.Clean(x.From, mesh.MaxReason)
	}
	s.Reached = s.Reached[:min(len(s.Reached), maxSurveyed)]
	for i := range s.Reached {
		x := &s.Reached[i]
		x.ID, x.Addr, x.Local, x.Why = mesh.Clean(x.ID, mesh.MaxReason), mesh.Clean(x.Addr, mesh.MaxReason), mesh.Clean(x.Local, mesh.MaxReason), mesh.Clean(x.Why, mesh.MaxReason)
	}
	regions := map[string]string{}
	for name, mode := range s.Regions {
		if len(regions) < maxSurveyed {
			regions[mesh.Clean(name, mesh.MaxReason)] = mesh.Clean(mode, mesh.MaxReason)
		}
	}
	s.Regions, s.Faults = regions, cleanFaults(s.Faults)
	return s
}

// requestSurvey asks the peer of l for its own survey result. If target is not 0, the peer fetches
// the result of that member instead.
func (in *Inspector) requestSurvey(ctx context.Context, l *mesh.Link, target cache.NodeID) (*cache.Surveyed, error) {
	a, err := in.inspect(ctx, l, request{Kind: kindSurvey, Of: word(target)})
	switch {
	case err != nil:
		return nil, err
	case a.Survey == nil:
		return nil, errNoSurvey
	}
	return sanitizeSurvey(a.Survey), nil
}

// These limits bound the number and size of the faults that a peer reports.
const (
	maxFaults    = 256
	maxFaultText = 4 << 10
)

// cleanFaults bounds a peer's faults and makes them safe to display.
func cleanFaults(list []cache.Fault) []cache.Fault {
	list = list[:min(len(list), maxFaults)]
	for i, f := range list {
		list[i] = cache.Fault{Kind: mesh.Clean(f.Kind, mesh.MaxName), Region: mesh.Clean(f.Region, cache.MaxRegion), Key: mesh.Clean(f.Key, mesh.MaxName), Text: mesh.Clean(f.Text, maxFaultText)}
	}
	return list
}

// isLiveOrRemoved returns a filter that accepts live elements and tombstones, and rejects elements
// that are evicted or have expired by the given time.
func isLiveOrRemoved(at time.Time) func(e *cache.Element) bool {
	now := at.UnixMilli()
	return func(e *cache.Element) bool {
		return e.State != cache.Forgotten && (e.State != cache.Live || !e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now))
	}
}
