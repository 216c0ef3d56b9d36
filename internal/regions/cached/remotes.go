// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/regions/region"
	"lateral/internal/storage/remote"
	"lateral/internal/storage/remote/masters"
)

// A RemoteServer is the connection to a remote tier's servers, shared by the regions that use it.
type RemoteServer struct {
	*remote.Server
	Config *ccf.Remote
	start  func() // starts connecting; later calls do nothing
}

// A regionTier is one remote tier of one region.
type regionTier struct {
	*remote.Tier
	name string
	s    *RemoteServer
}

// OpenRemotes adds a RemoteServer to servers for each remote tier in the ccf file, loads its
// credentials, and starts connecting.
func OpenRemotes(n *nodeenv.Process, servers map[string]*RemoteServer) error {
	for _, a := range n.CCF.Auxiliaries {
		if a.Remote == nil || len(a.Remote.Servers) == 0 {
			continue
		}
		c, dialer, err := masters.RemoteConfig(a.Remote, "")
		if err != nil {
			return fmt.Errorf("%s: auxiliary %s: %w", a.Where, a.Name, err)
		}
		c.Log, c.Now = n.Log.With("auxiliary", a.Name), n.Wall
		s := &RemoteServer{Server: remote.Open(c), Config: a.Remote}
		s.start = sync.OnceFunc(func() {
			n.Remotes.Start(s.Run, func(ctx context.Context) { dialer.Run(ctx, &n.TLS, c.Log) })
		})
		servers[a.Name] = s
		// Do not connect to a backing tier yet, because the cluster's setting may override it.
		if !a.Remote.Backing {
			s.start()
		}
	}
	return nil
}

// OpenTier creates a remote tier for a region that is being created.
func (m *Region) OpenTier(name string, on *RemoteServer, s *region.Settings, mode coherence.Mode) *regionTier {
	c := remote.TierConfig{Region: s.Name, ByStamp: mode.Replicated(), Retention: s.TierRetention(), Attr: m.Attr, Hear: tierView{m}}
	on.start()
	return &regionTier{name: name, s: on, Tier: on.Tier(c)}
}

// RunTiers attaches the region to its remote tiers and starts them. It is called before the region
// is registered with the node.
func (m *Region) RunTiers() error {
	if m.Process.Closed.Load() {
		return cache.ErrClosed
	}
	if len(m.Tiers) > 0 && len(m.Disks) > 0 && !m.Region.Mode().Replicated() {
		// The data on disk is stale, because no invalidations arrived while the node was down.
		m.Gap()
	}
	for _, t := range m.Tiers {
		t.Attach()
		m.Process.Remotes.Start(t.Run)
	}
	return nil
}

// EndRemotes shuts down the remote tiers, after flushing each tier's queued writes for at most
// DrainTimeout.
func EndRemotes(n *nodeenv.Process, regions []*Region) {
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

// AwaitWriteThrough waits until this node's writes have reached every remote tier that has WriteThrough set.
func (m *Region) AwaitWriteThrough(ctx context.Context) error {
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
		return fmt.Errorf("region %s: %w: the remote tier %s has not received it: %w", m.Region.Name(), cache.ErrNotReplicated, t.name, err)
	}
	return nil
}

// HasWriteThrough reports whether any remote tier has WriteThrough set, so that writes must wait for it.
func (m *Region) HasWriteThrough() bool {
	return slices.ContainsFunc(m.Tiers, func(t *regionTier) bool { return t.s.Config.WriteThrough })
}

// askTiers fetches a key from the remote tiers only, without caching it. It is used while memory is
// bypassed.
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

// sendsLoadsToTiers reports whether values loaded from the data source are also written to the
// remote tiers. In a replicated region, a loaded value stays on its node.
func (m *Region) sendsLoadsToTiers() bool {
	return len(m.Tiers) > 0 && m.Digest == nil && m.Attr.Remote && m.UseRemote
}

// loadStamp returns the stamp for a value that is about to be loaded. It is backdated by
// nodeenv.MaxClockDifference, so that any later removal wins, even from a node whose clock is that far
// behind. Its node ID belongs to no real node, so it cannot equal the stamp of a write.
func loadStamp(n *nodeenv.Process) cache.Stamp {
	s := n.Clock.Next(n.Now())
	s.Time -= cache.StampAt(nodeenv.MaxClockDifference.Milliseconds(), 0).Time
	s.Node &^= 1 // Real node IDs are odd.
	return s
}

// sendLoadToTiers queues a loaded value for the remote tiers. e carries the stamp that was taken
// before the load.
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

// tierView is the interface through which remote tiers inspect and invalidate a region. It covers
// both memory and disks, because both are served before a remote tier is asked.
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
	// Read the key's change counter first. It detects a concurrent change even if the element is
	// only on disk, or was emptied.
	generation := h.m.Region.Generation(e.Key)
	if now, _ := h.Look(e.Key); now.Stamp != old.Stamp {
		return false
	}
	reply, err := h.m.Owner.Apply(h.m.Process.Now(), cache.Command{Op: cache.Merge, Origin: cache.FromRemote, Key: e.Key, Value: e.Value,
		Attr: e.Attr, Stamp: e.Stamp, Accessed: e.Accessed, State: e.State, Seen: &old.Stamp, SeenGeneration: generation})
	return err != nil || !reply.Conflict // Report an error as done, because a retry would fail too.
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
