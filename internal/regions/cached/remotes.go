// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/clock"
	"lateral/internal/cluster/local"
	"lateral/internal/regions/region"
	"lateral/internal/storage/remote"
	"lateral/internal/storage/remote/credentials"
)

type RemoteServer struct {
	*remote.Server
	Config *ccf.Remote
	start  func() // connects, unless it has been called before
}

// A regionTier is one remote tier of one region.
type regionTier struct {
	*remote.Tier
	name string
	s    *RemoteServer
}

// OpenRemotes reads what the ccf's remote tiers need, and begins to connect.
func OpenRemotes(n *local.Process, servers map[string]*RemoteServer) error {
	for _, a := range n.CCF.Auxiliaries {
		if a.Remote == nil || len(a.Remote.Servers) == 0 {
			continue
		}
		c, cert, err := credentials.RemoteConfig(a.Remote)
		if err != nil {
			return fmt.Errorf("%s: auxiliary %s: %w", a.Where, a.Name, err)
		}
		c.Log, c.Now = n.Log.With("auxiliary", a.Name), n.Wall
		s := &RemoteServer{Server: remote.Open(c), Config: a.Remote}
		s.start = sync.OnceFunc(func() {
			n.Remotes.Start(s.Run, func(ctx context.Context) { credentials.KeepCertificate(ctx, cert, c.Log) })
		})
		servers[a.Name] = s
		if !a.Remote.Backing { // else the cluster's setting may take its place
			s.start()
		}
	}
	return nil
}

// OpenTier makes a remote tier of a region that is about to be made.
func (m *Region) OpenTier(name string, on *RemoteServer, s *region.Settings, mode coherence.Mode) *regionTier {
	c := remote.TierConfig{Region: s.Name, ByStamp: mode.Replicated(), Retention: s.TierRetention(), Attr: m.Attr, Hear: tierView{m}}
	on.start()
	return &regionTier{name: name, s: on, Tier: on.Tier(c)}
}

// RunTiers connects the region with its remote tiers. It is not in the table yet.
func (m *Region) RunTiers() error {
	if m.Process.Closed.Load() {
		return cache.ErrClosed
	}
	if len(m.Tiers) > 0 && len(m.Disks) > 0 && !m.Region.Mode().Replicated() {
		m.Gap() // no invalidations came since the earlier life that left it
	}
	for _, t := range m.Tiers {
		t.Attach()
		m.Process.Remotes.Start(t.Run)
	}
	return nil
}

// EndRemotes is the end of the remote tiers: what waits is written, for as long
// as DrainTimeout says.
func EndRemotes(n *local.Process, regions []*Region) {
	var all sync.WaitGroup
	for _, m := range regions {
		for _, t := range m.Tiers {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(n.Remotes.Life, max(t.s.Config.DrainTimeout, time.Millisecond))
				defer cancel()
				if err := t.Flush(ctx); err != nil {
					n.Log.Warn("queued writes did not reach the remote tier", "region", m.Region.Name(), "auxiliary", t.name, "waiting", t.Status().Queued)
				}
			})
		}
	}
	all.Wait()
	n.Remotes.End()
}

// Written waits until what was written on this node is on the remote tiers that
// write through.
func (m *Region) Written(ctx context.Context) error {
	var errs []error
	for _, t := range m.Tiers {
		if t.s.Config.WriteThrough {
			errs = append(errs, m.explainUnwritten(t, t.flushInTime(ctx)))
		}
	}
	return errors.Join(errs...)
}

func (t *regionTier) flushInTime(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.s.Config.GetTimeout)
	defer cancel()
	return t.Flush(ctx)
}

func (m *Region) explainUnwritten(t *regionTier, err error) error {
	if err != nil {
		return fmt.Errorf("region %s: %w: the remote tier %s has not got it: %w", m.Region.Name(), cache.ErrNotReplicated, t.name, err)
	}
	return nil
}

// Through reports whether writes wait for a remote cache.
func (m *Region) Through() bool {
	return slices.ContainsFunc(m.Tiers, func(t *regionTier) bool { return t.s.Config.WriteThrough })
}

// askTiers asks the remote tiers alone, and keeps nothing: memory may not be
// looked at now.
func (m *Region) askTiers(ctx context.Context, key string) (e cache.Element, ok bool, err error) {
	for i := range m.Tiers {
		e, ok, ferr := m.Tiers[i].Fetch(ctx, m.Region.Name(), key)
		if ok {
			m.Region.NoteAuxHit()
			return e, true, nil
		}
		if ferr != nil {
			err = errors.Join(err, region.TierError{Err: ferr})
		}
	}
	return cache.Element{}, false, err
}

// sendsLoadsToTiers reports whether what is loaded from the source goes to a remote tier.
// In a region whose values travel a load stays on its node.
func (m *Region) sendsLoadsToTiers() bool {
	return len(m.Tiers) > 0 && m.Digest == nil && m.Attr.Remote && m.UseRemote
}

// loadStamp is that of a value that is about to be loaded: older than any
// removal from now on, on nodes whose clocks are behind by no more than clocks as well. Its writer is
// no node, so that no write of this one can have the same.
func loadStamp(n *local.Process) cache.Stamp {
	s := n.Clock.Next(n.Now())
	s.Time -= cache.StampAt(clock.MaxDifference.Milliseconds(), 0).Time
	s.Node &^= 1 // nodes are odd
	return s
}

// sendLoadToTiers hands the remote tiers what was loaded, with the stamp from before.
func (m *Region) sendLoadToTiers(e cache.Element) {
	for _, t := range m.Tiers {
		t.Note(cache.Change{Op: cache.Put, Region: m.Region.Name(), Element: e})
	}
}

func (t *regionTier) Status() cache.RemoteStatus {
	st := t.Tier.Status()
	st.Name, st.Through = t.name, t.s.Config.WriteThrough
	return st
}

// tierView is a region as its remote tiers see it: its memory, and what is on its disks alone, as
// that is served, too, before any tier is asked.
type tierView struct{ m *Region }

func (h tierView) Look(key string) (cache.Element, bool) {
	e, _ := h.m.Region.Lookup(key)
	if !e.Stamp.IsZero() {
		return e, true
	}
	for _, d := range h.m.Disks {
		if e, state := d.Look(key); state == cache.KnownLive {
			return e, true
		}
	}
	return e, false
}

func (h tierView) Drop(key string) {
	now := h.m.Process.Now()
	h.apply(cache.Command{Op: cache.Remove, Origin: cache.FromRemote, Key: key, Stamp: h.m.Process.Clock.Next(now)})
}

func (h tierView) Merge(e cache.Element) {
	h.apply(cache.Command{Op: cache.Merge, Origin: cache.FromRemote, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed, State: e.State})
}

func (h tierView) Replace(old, e cache.Element) bool {
	generation := h.m.Region.Generation(e.Key) // the condition if the element is on disk, or was emptied
	if now, _ := h.Look(e.Key); now.Stamp != old.Stamp {
		return false
	}
	reply, err := h.m.Owner.Apply(h.m.Process.Now(), cache.Command{Op: cache.Merge, Origin: cache.FromRemote, Key: e.Key, Value: e.Value,
		Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed, State: e.State, Seen: &old.Stamp, SeenGeneration: generation})
	return err != nil || !reply.Conflict // a repetition would fail, too
}

func (h tierView) apply(c cache.Command) {
	if _, err := h.m.Owner.Apply(h.m.Process.Now(), c); err != nil {
		h.m.Process.Log.Debug("a change from the remote tier cannot be applied", "region", h.m.Region.Name(), "error", err)
	}
}

func (h tierView) Gap() { h.m.Gap() }

func (h tierView) Keys(yield func(key string) bool) {
	more := true
	h.m.Region.Merge().Each(func(e cache.Element) bool {
		more = e.State != cache.Live || yield(e.Key)
		return more
	})
	for _, d := range h.m.Disks {
		if more {
			d.Each([]string{""}, func(e *cache.Element) bool {
				more = yield(e.Key)
				return more
			})
		}
	}
}

func (h tierView) Stamp() cache.Stamp { return h.m.Process.Clock.Next(h.m.Process.Now()) }
