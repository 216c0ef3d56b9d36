// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/ccf"
	"lateral/internal/db/backing"
	"lateral/internal/db/backing/masters"
	"lateral/internal/db/order"
)

// The backing tier of the ordered regions is a shared setting (package backing), which each host puts in force here. A
// tier of the ccf counts until the cluster has the setting, and the primary publishes it.

type clusterTier struct {
	state   atomic.Pointer[tierState] // never nil after openClusterTier; replaced under the gate and regions.mu
	ofFile  backing.Setting           // of the ccf; Off without one
	changes chan struct{}             // is full while the primary serves a request that changes the setting

	mu       sync.Mutex // guards progress
	progress backing.Progress
}

// A tierState is a setting in force.
type tierState struct {
	backing.Setting
	text                 string          // of the shared setting; "" while there is none
	tier                 *backing.Tier   // nil in the stage Off, and on a host without a copy
	client               *masters.Client // likewise
	stopTier, stopClient func()
	replaced             context.Context
	replace              context.CancelFunc
}

// openClusterTier precedes the regions. It fails for a setting that it cannot read, since memory may lack keys.
func (n *Node) openClusterTier() error {
	t := &n.tier
	t.ofFile, t.changes = tierOfFile(n.ccf), make(chan struct{}, 1)
	next, err := n.wantedTier(&tierState{})
	if err != nil {
		return err
	}
	t.state.Store(next)
	next.use(&n.remotes)
	n.announceTier()
	return nil
}

// tierOfFile returns the first backing tier that an ordered region lists.
func tierOfFile(c *ccf.Config) backing.Setting {
	for _, a := range c.Auxiliaries {
		if a.Remote == nil || !a.Remote.Backing || len(a.Remote.Servers) == 0 {
			continue
		}
		s := backing.Setting{Stage: backing.On, Server: backing.Server{Remote: *a.Remote}, Auxiliary: a.Name, Regions: map[string]bool{}}
		s.Server.Where = nil
		some, all := false, true
		unnamed := c.Default
		unnamed.Name = ""
		for _, r := range slices.Concat([]ccf.Region{unnamed}, c.Regions, c.OnDemand) {
			listed, ordered := slices.Contains(r.Auxiliaries, a.Name), r.Mode == ccf.ModeOrdered
			covered := listed && ordered && r.UseRemote
			s.Regions[r.Name] = covered
			some, all = some || covered, all && (covered || (!listed && !ordered))
		}
		if all {
			s.Regions = nil
		}
		if some {
			return s
		}
	}
	return backing.Setting{Stage: backing.Off}
}

// wantedTier returns the state for the present setting. It keeps the connections of the last one if it can.
func (n *Node) wantedTier(last *tierState) (*tierState, error) {
	next := &tierState{Setting: n.tier.ofFile}
	next.text, _ = n.shared.Get(backing.SettingName)
	if next.text != "" {
		var err error
		next.Setting, err = backing.ParseSetting(next.text)
		if err != nil {
			return nil, fmt.Errorf("the cluster's tier: %w; upgrade this host", err)
		}
	}
	e := n.orderedEndpoint()
	switch {
	case next.Stage == backing.Off, e == nil, e.c.Witness, e.c.Light:
	case last.tier != nil && last.Server.Equal(next.Server):
		next.tier, next.stopTier, next.client, next.stopClient = last.tier, last.stopTier, last.client, last.stopClient
	default:
		next.tier, next.stopTier = cmp.Or(last.tier, n.newTier()), last.stopTier
		next.client, next.stopClient = n.connectTier(n.withOwnFiles(next.Setting))
	}
	if n.tier.ofFile.Stage != backing.Off && next.Auxiliary == "" {
		n.log.Warn("the tier in the cache.ccf has no effect, because lateral tier has changed that of the cluster", "auxiliary", n.tier.ofFile.Auxiliary)
	}
	next.replaced, next.replace = context.WithCancel(context.Background())
	return next, nil
}

// use gives the tier the setting, and starts a new tier.
func (s *tierState) use(rs *remotes) {
	if s.tier == nil {
		return
	}
	s.tier.Use(s.Setting, s.client)
	if s.stopTier == nil {
		s.stopTier = rs.start(s.tier.Run)
	}
}

// withOwnFiles returns the server of a setting. A ccf file names files of its own host, which another may keep elsewhere.
func (n *Node) withOwnFiles(s backing.Setting) backing.Server {
	if own := &n.tier.ofFile; own.Stage != backing.Off && s.Auxiliary != "" {
		to, from := &s.Server, &own.Server
		to.PasswordFile, to.SentinelPasswordFile = from.PasswordFile, from.SentinelPasswordFile
		to.CAFile, to.CertFile, to.KeyFile = from.CAFile, from.CertFile, from.KeyFile
	}
	return s.Server
}

// followTier puts each change of the setting in force, until ctx ends.
func (n *Node) followTier(ctx context.Context) {
	changed, stop := n.sharedChanges()
	defer stop()
	for n.Order() != nil && ctx.Err() == nil {
		n.applyTier()
		n.announceTier()
		var again <-chan time.Time
		if n.tier.state.Load().Stage == backing.Copying { // the primary waits for this host to reach the tier
			again = time.After(tierPoll)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-again:
		}
	}
}

// tierPoll is how often a stage that ends by itself is reviewed.
const tierPoll = 50 * time.Millisecond

func (n *Node) applyTier() {
	last := n.tier.state.Load()
	if text, _ := n.shared.Get(backing.SettingName); text == last.text {
		return
	}
	next, err := n.wantedTier(last)
	if err != nil {
		n.log.Error("a change of the tier is not applied", "error", err)
		return
	}
	n.switchTier(next)
	last.replace()
	if last.tier != nil && next.tier == nil {
		last.stopTier()
	}
	if last.client != nil && last.client != next.client {
		last.stopClient()
	}
	n.log.Info("the cluster's tier", "stage", next.Stage, "servers", next.Server.Servers, "prefix", next.Server.KeyPrefix)
	if store := n.persistence.store; store != nil && last.Stage != backing.Off && next.Stage == backing.Off {
		store.Compact() // a flush in the files would pass for one that can be undone
	}
}

func (n *Node) switchTier(next *tierState) {
	gate := n.Order().Gate()
	gate.Lock()
	defer gate.Unlock()
	n.regions.mu.Lock()
	defer n.regions.mu.Unlock()
	last := n.tier.state.Swap(next)
	next.use(&n.remotes)
	if next.client != nil && next.client != last.client { // it may have keys that light hosts know as absent
		n.Order().Grants.RevokeGrants()
	}
	for _, m := range n.regions.memories() {
		m.followTier(next)
	}
	n.applyEviction(n.regions.memories()...)
	n.limitCopy()
}

func (n *Node) announceTier() {
	o := n.Order()
	if o == nil {
		return
	}
	var t order.Tier
	if s := n.tier.state.Load(); s.tier != nil {
		t = order.Tier{Name: s.Server.Name(), Evicts: s.Stage == backing.On, Works: s.client.Failure().Err == nil}
	}
	o.Heartbeats.SetTier(t)
}

// Backed reports whether a remote tier may have keys of a region that this node has not opened.
func (n *Node) Backed() bool {
	backs := func(a ccf.Auxiliary) bool {
		return a.Remote != nil && a.Remote.Backing && a.Name != n.tier.ofFile.Auxiliary
	}
	return n.tier.state.Load().tier != nil || slices.ContainsFunc(n.ccf.Auxiliaries, backs)
}

// newTierOwner returns a backing.Setting.Owner.
func newTierOwner() string { return rand.Text() }
