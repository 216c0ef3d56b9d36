// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/coherence"
	"lateral/internal/converge"
	"lateral/internal/sleep"
)

// see answers an inspection request.
func (m *Mesh) see(ctx context.Context, q *inspectRequest) (*inspectResponse, error) {
	if q.Kind == lookSettle {
		ctx, cancel := context.WithTimeout(ctx, settlePatience)
		defer cancel()
		return &inspectResponse{}, m.delivered(ctx)
	}
	if q.Kind == lookHistory && m.c.History != nil {
		a, err := m.c.History(q.History)
		return &inspectResponse{History: a}, err
	}
	if q.Kind == lookSurvey {
		s, err := m.surveyed(ctx, cache.NodeID(q.Of))
		return &inspectResponse{Survey: s}, err
	}
	r := m.Held(q.Region) // a request creates no region
	k, knows := r.(Knower)
	switch {
	case r == nil:
		return nil, fmt.Errorf("it has no region %.100s", q.Region)
	case !knows:
		return nil, fmt.Errorf("its region %.100s cannot tell", q.Region)
	case q.Kind == lookKeys:
		return m.knows(k, q.Keys)
	case r.Digest() == nil:
		return nil, fmt.Errorf("its region %.100s is not replicated", q.Region)
	case q.From < 0 || q.From > q.To || q.To > converge.Buckets || q.Level < 0 || q.Level > maxLookLevel:
		return nil, fmt.Errorf("a request for buckets %d to %d of %d by a sketch of level %d", q.From, q.To, converge.Buckets, q.Level)
	}
	p := part{r, converge.Range{From: q.From, To: q.To}}
	switch q.Kind {
	case lookSum:
		sum := r.Digest().Sum(p.g)
		a := &inspectResponse{Sum: [2]id{id(sum[0]), id(sum[1])}, Elements: k.Size()}
		if a.Sum != q.Sum {
			a.Sketch = appendWords(nil, p.sketch(q.Level, uint64(q.Salt)))
		}
		return a, nil
	case lookFind:
		return m.finds(p, q)
	}
	return nil, fmt.Errorf("a request of kind %.40q", q.Kind)
}

func (m *Mesh) knows(k Knower, keys [][]byte) (*inspectResponse, error) {
	if len(keys) > maxLookKeys {
		return nil, fmt.Errorf("a request for %d keys, at most %d are allowed", len(keys), maxLookKeys)
	}
	a := &inspectResponse{Known: make([]cache.Known, len(keys))}
	now := m.c.Now().UnixMilli()
	for i, key := range keys {
		a.Known[i] = k.Known(now, string(key))
	}
	return a, nil
}

func (m *Mesh) finds(p part, q *inspectRequest) (*inspectResponse, error) {
	words := readWords(newScan(string(q.Words)), converge.CellsOf(maxLookLevel))
	a, room := &inspectResponse{}, maxLookBytes
	for _, e := range converge.Find(p.r.Digest(), p.r, p.g, uint64(q.Salt), words, offered(m.c.Now())) {
		if room -= len(e.Key); room < 0 || len(a.Keys) >= maxSuspects {
			a.More = true
			break
		}
		a.Keys = append(a.Keys, []byte(e.Key))
	}
	return a, nil
}

// delivered returns when everything written here before the call has been applied by all
// linked peers, or replaced by something newer there, or when ctx ends.
func (m *Mesh) delivered(ctx context.Context) error {
	if err := m.logged(ctx); err != nil {
		return err
	}
	last := m.Logged()
	for _, p := range m.roster.Linked() {
		if err := p.waitHolds(ctx, last); err != nil {
			return err
		}
	}
	return nil
}

// logged returns when every change that has a version by now is in the log. A range removal is
// visible in the region before it is in the log.
func (m *Mesh) logged(ctx context.Context) error {
	if m.c.Clock == nil {
		return nil
	}
	after := cache.StampAt(m.c.Now().UnixMilli()+1, 0).Time
	for m.c.Clock.Settled(m.c.Now().UnixMilli()) < after {
		if sleep.For(ctx, time.Millisecond); ctx.Err() != nil {
			return fmt.Errorf("writers on %s do not end: %w", m.Name(), ctx.Err())
		}
	}
	return nil
}

// takeLook handles a peer's inspection request in a goroutine of its own.
func (l *Link) takeLook(s *Payload) error {
	number := s.Uint64()
	if err := s.Err(); err != nil {
		return err
	}
	var q inspectRequest
	if err := s.JSON(&q); err != nil {
		return err
	}
	if l.looks.Add(1) > maxLooks {
		l.looks.Add(-1)
		l.Queue(appendJSONOf(frameSaw, number, inspectResponse{Error: "it is busy with other requests"}))
		return nil
	}
	l.m.group.Go(func() error {
		defer l.looks.Add(-1)
		a, err := l.m.see(l.m.work, &q)
		if err != nil {
			a = &inspectResponse{Error: err.Error()}
		}
		l.Queue(appendJSONOf(frameSaw, number, a))
		return nil
	})
	return nil
}

// surveyed answers a survey, from this endpoint or from a linked member.
func (m *Mesh) surveyed(ctx context.Context, of cache.NodeID) (*cache.Surveyed, error) {
	if of != 0 && of != m.ID() {
		p := m.roster.Find(of)
		if p == nil {
			return nil, errGone
		}
		if l := p.Link(); l != nil {
			return l.survey(ctx, 0)
		}
		return nil, errGone
	}
	if m.c.Survey == nil {
		return nil, errNoSurvey
	}
	s := m.c.Survey(ctx)
	s.Regions, s.Skew = map[string]string{}, map[string]time.Duration{}
	for _, r := range m.c.Regions() {
		s.Regions[r.Name()] = r.Mode().String()
	}
	for _, name := range m.c.Exact {
		s.Regions[name] = coherence.Exact.String()
	}
	for _, p := range m.roster.Linked() {
		s.Linked = append(s.Linked, p.id.String())
		s.Skew[p.id.String()] = time.Duration(p.skew.Load())
	}
	slices.Sort(s.Linked)
	return &s, nil
}

// tidied bounds a peer's survey and makes its texts safe to display.
func tidied(s *cache.Surveyed) *cache.Surveyed {
	s.Interfaces = s.Interfaces[:min(len(s.Interfaces), maxSurveyed)]
	for i := range s.Interfaces {
		x := &s.Interfaces[i]
		x.Name, x.Addr, x.Reason = Clean(x.Name, maxReason), Clean(x.Addr, maxReason), Clean(x.Reason, maxReason)
	}
	s.Heard = s.Heard[:min(len(s.Heard), maxSurveyed)]
	for i := range s.Heard {
		x := &s.Heard[i]
		x.ID, x.Interface, x.From = Clean(x.ID, maxReason), Clean(x.Interface, maxReason), Clean(x.From, maxReason)
	}
	s.Reached = s.Reached[:min(len(s.Reached), maxSurveyed)]
	for i := range s.Reached {
		x := &s.Reached[i]
		x.ID, x.Addr, x.Local, x.Why = Clean(x.ID, maxReason), Clean(x.Addr, maxReason), Clean(x.Local, maxReason), Clean(x.Why, maxReason)
	}
	regions := map[string]string{}
	for name, mode := range s.Regions {
		if len(regions) < maxSurveyed {
			regions[Clean(name, maxReason)] = Clean(mode, maxReason)
		}
	}
	s.Regions, s.Faults = regions, cleanFaults(s.Faults)
	return s
}

// survey requests the survey of a peer, or of a member linked with it.
func (l *Link) survey(ctx context.Context, of cache.NodeID) (*cache.Surveyed, error) {
	a, err := l.inspect(ctx, inspectRequest{Kind: lookSurvey, Of: id(of)})
	switch {
	case err != nil:
		return nil, err
	case a.Survey == nil:
		return nil, errNoSurvey
	}
	return tidied(a.Survey), nil
}

// maxFaultText bounds the text of a fault that a peer reports.
const maxFaultText = 4 << 10

// cleanFaults bounds a peer's faults and makes them safe to display.
func cleanFaults(list []cache.Fault) []cache.Fault {
	list = list[:min(len(list), maxDifferences)]
	for i, f := range list {
		list[i] = cache.Fault{Kind: Clean(f.Kind, maxName), Region: Clean(f.Region, cache.MaxRegion), Key: Clean(f.Key, maxName), Text: Clean(f.Text, maxFaultText)}
	}
	return list
}
