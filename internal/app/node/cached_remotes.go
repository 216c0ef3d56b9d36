// SPDX-License-Identifier: Apache-2.0

package node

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
	"lateral/internal/regions/region"
	"lateral/internal/storage/remote"
)

type remoteServer struct {
	*remote.Server
	c     *ccf.Remote
	start func() // connects, unless it has been called before
}

// A regionTier is one remote tier of one region.
type regionTier struct {
	*remote.Tier
	name string
	s    *remoteServer
}

// openRemotes reads what the ccf's remote tiers need, and begins to connect.
func openRemotes(n *process, servers map[string]*remoteServer) error {
	for _, a := range n.ccf.Auxiliaries {
		if a.Remote == nil || len(a.Remote.Servers) == 0 {
			continue
		}
		c, cert, err := remoteConfig(a.Remote)
		if err != nil {
			return fmt.Errorf("%s: auxiliary %s: %w", a.Where, a.Name, err)
		}
		c.Log, c.Now = n.log.With("auxiliary", a.Name), n.wall
		s := &remoteServer{Server: remote.Open(c), c: a.Remote}
		s.start = sync.OnceFunc(func() {
			n.remotes.start(s.Run, func(ctx context.Context) { keepCertificate(ctx, cert, c.Log) })
		})
		servers[a.Name] = s
		if !a.Remote.Backing { // else the cluster's setting may take its place
			s.start()
		}
	}
	return nil
}

// openTier makes a remote tier of a region that is about to be made.
func (m *cacheEngine) openTier(name string, on *remoteServer, s *region.Settings, mode coherence.Mode) *regionTier {
	c := remote.TierConfig{Region: s.Name, ByStamp: mode.Replicated(), Retention: s.TierRetention(), Attr: m.attr, Hear: tierView{m}}
	on.start()
	return &regionTier{name: name, s: on, Tier: on.Tier(c)}
}

// runTiers connects the region with its remote tiers. It is not in the table yet.
func (m *cacheEngine) runTiers() error {
	if len(m.tiers) > 0 && len(m.disks) > 0 && !m.Region.Mode().Replicated() {
		m.Gap() // no invalidations came since the earlier life that left it
	}
	for _, t := range m.tiers {
		t.Attach()
		m.n.remotes.start(t.Run)
	}
	if m.n.remotes.life.Err() != nil {
		return cache.ErrClosed
	}
	return nil
}

// endRemotes is the end of the remote tiers: what waits is written, for as long
// as DrainTimeout says.
func endRemotes(n *process, regions []*cacheEngine) {
	var all sync.WaitGroup
	for _, m := range regions {
		for _, t := range m.tiers {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(n.remotes.life, max(t.s.c.DrainTimeout, time.Millisecond))
				defer cancel()
				if err := t.Flush(ctx); err != nil {
					n.log.Warn("queued writes did not reach the remote tier", "region", m.Region.Name(), "auxiliary", t.name, "waiting", t.Status().Queued)
				}
			})
		}
	}
	all.Wait()
	n.remotes.end()
}

// written waits until what was written on this node is on the remote tiers that
// write through.
func (m *cacheEngine) written(ctx context.Context) error {
	var errs []error
	for _, t := range m.tiers {
		if t.s.c.WriteThrough {
			errs = append(errs, m.explainUnwritten(t, t.flushInTime(ctx)))
		}
	}
	return errors.Join(errs...)
}

func (t *regionTier) flushInTime(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, t.s.c.GetTimeout)
	defer cancel()
	return t.Flush(ctx)
}

func (m *cacheEngine) explainUnwritten(t *regionTier, err error) error {
	if err != nil {
		return fmt.Errorf("region %s: %w: the remote tier %s has not got it: %w", m.Region.Name(), cache.ErrNotReplicated, t.name, err)
	}
	return nil
}

// through reports whether writes wait for a remote cache.
func (m *cacheEngine) through() bool {
	return slices.ContainsFunc(m.tiers, func(t *regionTier) bool { return t.s.c.WriteThrough })
}

// askTiers asks the remote tiers alone, and keeps nothing: memory may not be
// looked at now.
func (m *cacheEngine) askTiers(ctx context.Context, key string) (e cache.Element, ok bool, err error) {
	for i := range m.tiers {
		e, ok, ferr := m.tiers[i].Fetch(ctx, m.Region.Name(), key)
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

// offers reports whether what is loaded from the source goes to a remote tier.
// In a region whose values travel a load stays on its node.
func (m *cacheEngine) offers() bool {
	return len(m.tiers) > 0 && m.digest == nil && m.attr.Remote && m.useRemote
}

// loadStamp is that of a value that is about to be loaded: older than any
// removal from now on, on nodes whose clocks are behind by no more than clocks as well. Its writer is
// no node, so that no write of this one can have the same.
func loadStamp(n *process) cache.Stamp {
	s := n.clock.Next(n.now())
	s.Time -= cache.StampAt(clocks.Milliseconds(), 0).Time
	s.Node &^= 1 // nodes are odd
	return s
}

// offer hands the remote tiers what was loaded, with the stamp from before.
func (m *cacheEngine) offer(e cache.Element) {
	for _, t := range m.tiers {
		t.Note(cache.Change{Op: cache.Put, Region: m.Region.Name(), Element: e})
	}
}

func (t *regionTier) status() cache.RemoteStatus {
	st := t.Status()
	st.Name, st.Through = t.name, t.s.c.WriteThrough
	return st
}

// tierView is a region as its remote tiers see it: its memory, and what is on its disks alone, as
// that is served, too, before any tier is asked.
type tierView struct{ m *cacheEngine }

func (h tierView) Look(key string) (cache.Element, bool) {
	e, _ := h.m.Region.Lookup(key)
	if !e.Stamp.IsZero() {
		return e, true
	}
	for _, d := range h.m.disks {
		if e, state := d.Look(key); state == cache.KnownLive {
			return e, true
		}
	}
	return e, false
}

func (h tierView) Drop(key string) {
	now := h.m.n.now()
	h.apply(cache.Command{Op: cache.Remove, Origin: cache.FromRemote, Key: key, Stamp: h.m.n.clock.Next(now)})
}

func (h tierView) Merge(e cache.Element) {
	h.apply(cache.Command{Op: cache.Merge, Origin: cache.FromRemote, Key: e.Key, Value: e.Value, Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed, State: e.State})
}

func (h tierView) Replace(old, e cache.Element) bool {
	generation := h.m.Region.Generation(e.Key) // the condition if the element is on disk, or was emptied
	if now, _ := h.Look(e.Key); now.Stamp != old.Stamp {
		return false
	}
	reply, err := h.m.owner.Apply(h.m.n.now(), cache.Command{Op: cache.Merge, Origin: cache.FromRemote, Key: e.Key, Value: e.Value,
		Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed, State: e.State, Seen: &old.Stamp, SeenGeneration: generation})
	return err != nil || !reply.Conflict // a repetition would fail, too
}

func (h tierView) apply(c cache.Command) {
	if _, err := h.m.owner.Apply(h.m.n.now(), c); err != nil {
		h.m.n.log.Debug("a change from the remote tier cannot be applied", "region", h.m.Region.Name(), "error", err)
	}
}

func (h tierView) Gap() { h.m.Gap() }

func (h tierView) Keys(yield func(key string) bool) {
	more := true
	h.m.Region.Merge().Each(func(e cache.Element) bool {
		more = e.State != cache.Live || yield(e.Key)
		return more
	})
	for _, d := range h.m.disks {
		if more {
			d.Each([]string{""}, func(e *cache.Element) bool {
				more = yield(e.Key)
				return more
			})
		}
	}
}

func (h tierView) Stamp() cache.Stamp { return h.m.n.clock.Next(h.m.n.now()) }
