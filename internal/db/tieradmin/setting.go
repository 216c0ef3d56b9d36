// SPDX-License-Identifier: Apache-2.0

// Package tieradmin turns the cluster's backing tier on and off. Each host puts the shared setting in force (setting.go).
// The primary serves the operator's requests (requests.go), and does the work of each stage (stages.go). Package backing
// reads and writes the keys.
package tieradmin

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
	"lateral/internal/cluster/local"
	"lateral/internal/db/backing"
	"lateral/internal/db/backing/masters"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication"
	"lateral/internal/db/shared"
)

// The backing tier of the ordered regions is a shared setting (package backing), which each host puts in force here. A
// tier of the ccf counts until the cluster has the setting, and the primary publishes it.

// A Cluster is one host's part in the backing tier.
type Cluster struct {
	Process   *local.Process
	Databases *localdb.Set
	Shared    *shared.Store
	Changed   func()                          // is called under the gate when regions have got or lost the tier
	Compact   func()                          // has a snapshot written soon; nil without files
	ownTiers  map[string]func() *backing.Tier // those of the ccf, by auxiliary; each is opened at the first call

	state   atomic.Pointer[tierState] // never nil after Open; replaced under the gate and the lock for new regions
	OfFile  backing.Setting           // of the ccf; Off without one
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

// Open precedes the regions. It fails for a setting that it cannot read, since memory may lack keys.
func (t *Cluster) Open() error {
	t.ownTiers = map[string]func() *backing.Tier{}
	for _, a := range t.Process.CCF.Auxiliaries {
		if a.Remote != nil && a.Remote.Backing && len(a.Remote.Servers) > 0 {
			t.ownTiers[a.Name] = sync.OnceValue(func() *backing.Tier { return t.openOwnTier(a.Remote) })
		}
	}
	t.OfFile, t.changes = tierOfFile(t.Process.CCF), make(chan struct{}, 1)
	next, err := t.wantedTier(&tierState{})
	if err != nil {
		return err
	}
	t.state.Store(next)
	next.use(t.Process)
	t.announceTier()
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
func (t *Cluster) wantedTier(last *tierState) (*tierState, error) {
	next := &tierState{Setting: t.OfFile}
	next.text, _ = t.Shared.Get(backing.SettingName)
	if next.text != "" {
		var err error
		next.Setting, err = backing.ParseSetting(next.text)
		if err != nil {
			return nil, fmt.Errorf("the cluster's tier: %w; upgrade this host", err)
		}
	}
	e := t.Databases.Net
	switch {
	case next.Stage == backing.Off, e == nil, e.Config.Witness, e.Config.Light:
	case last.tier != nil && last.Server.Equal(next.Server):
		next.tier, next.stopTier, next.client, next.stopClient = last.tier, last.stopTier, last.client, last.stopClient
	default:
		next.tier, next.stopTier = cmp.Or(last.tier, t.newTier()), last.stopTier
		next.client, next.stopClient = t.connectTier(t.withOwnFiles(next.Setting))
	}
	if t.OfFile.Stage != backing.Off && next.Auxiliary == "" {
		t.Process.Log.Warn("the tier in the cache.ccf has no effect, because lateral tier has changed that of the cluster", "auxiliary", t.OfFile.Auxiliary)
	}
	next.replaced, next.replace = context.WithCancel(context.Background())
	return next, nil
}

// use gives the tier the setting, and starts a new tier.
func (s *tierState) use(n *local.Process) {
	n.Limiter.AllBacked.Store(s.Stage == backing.On && s.Regions == nil)
	if s.tier == nil {
		return
	}
	s.tier.Use(s.Setting, s.client)
	if s.stopTier == nil {
		s.stopTier = n.Remotes.Start(s.tier.Run)
	}
}

// withOwnFiles returns the server of a setting. A ccf file names files of its own host, which another may keep elsewhere.
func (t *Cluster) withOwnFiles(s backing.Setting) backing.Server {
	if own := &t.OfFile; own.Stage != backing.Off && s.Auxiliary != "" {
		to, from := &s.Server, &own.Server
		to.PasswordFile, to.SentinelPasswordFile = from.PasswordFile, from.SentinelPasswordFile
		to.CAFile, to.CertFile, to.KeyFile = from.CAFile, from.CertFile, from.KeyFile
	}
	return s.Server
}

// Follow puts each change of the setting in force, until ctx ends.
func (t *Cluster) Follow(ctx context.Context) {
	changed, stop := t.Shared.Changes()
	defer stop()
	for t.Databases.Replicator != nil && ctx.Err() == nil {
		t.applyTier()
		t.announceTier()
		var again <-chan time.Time
		if t.state.Load().Stage == backing.Copying { // the primary waits for this host to reach the tier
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

func (t *Cluster) applyTier() {
	last := t.state.Load()
	if text, _ := t.Shared.Get(backing.SettingName); text == last.text {
		return
	}
	next, err := t.wantedTier(last)
	if err != nil {
		t.Process.Log.Error("a change of the tier is not applied", "error", err)
		return
	}
	t.switchTier(next)
	last.replace()
	if last.tier != nil && next.tier == nil {
		last.stopTier()
	}
	if last.client != nil && last.client != next.client {
		last.stopClient()
	}
	t.Process.Log.Info("the cluster's tier", "stage", next.Stage, "servers", next.Server.Servers, "prefix", next.Server.KeyPrefix)
	if t.Compact != nil && last.Stage != backing.Off && next.Stage == backing.Off {
		t.Compact() // a flush in the files would pass for one that can be undone
	}
}

func (t *Cluster) switchTier(next *tierState) {
	gate := t.Databases.Replicator.CommandLock()
	gate.Lock()
	defer gate.Unlock()
	t.Databases.Creating.Lock()
	defer t.Databases.Creating.Unlock()
	last := t.state.Swap(next)
	next.use(t.Process)
	if next.client != nil && next.client != last.client { // it may have keys that light hosts know as absent
		t.Databases.Replicator.Grants.RevokeGrants()
	}
	for _, m := range t.Databases.Owner.Databases() {
		t.Give(m)
	}
	t.Changed()
	t.Process.Limiter.LimitToSmallestReplica()
}

func (t *Cluster) announceTier() {
	o := t.Databases.Replicator
	if o == nil {
		return
	}
	var own replication.Tier
	if s := t.state.Load(); s.tier != nil {
		own = replication.Tier{Name: s.Server.Name(), Evicts: s.Stage == backing.On, Works: s.client.Failure().Err == nil}
	}
	o.Heartbeats.SetTier(own)
}

// Backed reports whether a remote tier may have keys of a region that this node has not opened.
func (t *Cluster) Backed() bool {
	backs := func(a ccf.Auxiliary) bool {
		return a.Remote != nil && a.Remote.Backing && a.Name != t.OfFile.Auxiliary
	}
	return t.state.Load().tier != nil || slices.ContainsFunc(t.Process.CCF.Auxiliaries, backs)
}

// newTierOwner returns a backing.Setting.Owner.
func newTierOwner() string { return rand.Text() }

// Give gives a region the tier that is in force, or takes it away. It needs the lock for new regions, and no write may run.
func (t *Cluster) Give(m *localdb.Database) {
	state := t.state.Load()
	switch {
	case m.Replicator == nil:
	case m.OwnBacking != "":
		m.SetBacking(m.OwnBacking, t.ownTiers[m.OwnBacking](), backing.On)
	case state.tier != nil && state.Covers(m.Keys.Name):
		m.SetBacking(cmp.Or(state.Auxiliary, defaultTierName), state.tier, state.Stage)
	default:
		m.SetBacking("", nil, backing.Off)
	}
}

// defaultTierName is the one that a ccf file gives the tier without a class.
const defaultTierName = "VC"
