// SPDX-License-Identifier: Apache-2.0

// Package tieradmin turns the cluster's backing tier on and off. Each host applies the shared
// setting (setting.go). The primary serves the operator's requests (requests.go), and does the work
// of each stage (stages.go). Package backing reads and writes the keys.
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

	"lateral/internal/base/ccf"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/backing"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/storage/remote/masters"
)

// The backing tier of the databases is configured by a shared setting (backing.Setting), which each
// host applies here. Until the cluster has that setting, a tier in the ccf file is used, and the
// primary publishes it as the setting.

// A Cluster manages the cluster's backing tier on one host.
type Cluster struct {
	Process   *nodeenv.Process
	Databases *localdb.Set
	Shared    *settingstore.Store
	// Changed is called under the command lock after a new setting has been applied to the
	// databases.
	Changed func()
	Compact func() // requests a snapshot of the files soon; nil without files
	// the backing tiers in the ccf file, by auxiliary name; each is opened at the first call
	ownTiers map[string]func() *backing.Tier

	// state is the setting in effect on this host. It is never nil after Open, and is replaced
	// under the command lock and Databases.Creating.
	state       atomic.Pointer[tierState]
	FileSetting backing.Setting // the tier in the ccf file; its stage is Off if there is none
	// a semaphore, held while the primary serves a request that changes the setting
	changes chan struct{}

	mu       sync.Mutex // guards progress
	progress backing.Progress
}

// A tierState is a setting that this host has applied, with the tier and the client that serve it.
type tierState struct {
	backing.Setting
	text                 string          // the encoded shared setting; "" while there is none
	tier                 *backing.Tier   // nil in the stage Off, and on a host that holds no replica
	client               *masters.Client // nil whenever tier is nil
	stopTier, stopClient func()
	replaced             context.Context
	replace              context.CancelFunc
}

// Open applies the stored setting, and must be called before databases are opened. It fails if it
// cannot parse the setting, since the host might otherwise mistake its cached keys for the whole
// database.
func (t *Cluster) Open() error {
	t.ownTiers = map[string]func() *backing.Tier{}
	for _, a := range t.Process.CCF.Auxiliaries {
		if a.Remote != nil && a.Remote.Backing && len(a.Remote.Servers) > 0 {
			t.ownTiers[a.Name] = sync.OnceValue(func() *backing.Tier { return t.openOwnTier(a.Remote) })
		}
	}
	t.FileSetting, t.changes = tierOfFile(t.Process.CCF), make(chan struct{}, 1)
	next, err := t.wantedTier(&tierState{})
	if err != nil {
		return err
	}
	t.state.Store(next)
	next.use(t.Process)
	t.announceTier()
	return nil
}

// tierOfFile returns the setting for the first backing tier in the ccf file that a database uses,
// or the stage Off if there is none.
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

// wantedTier returns the state for the current shared setting. It reuses the connections of the
// previous state if the server is unchanged.
func (t *Cluster) wantedTier(last *tierState) (*tierState, error) {
	next := &tierState{Setting: t.FileSetting}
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
	if t.FileSetting.Stage != backing.Off && next.Auxiliary == "" {
		t.Process.Log.Warn("the tier in the cache.ccf has no effect, because lateral tier has changed the cluster's tier", "auxiliary", t.FileSetting.Auxiliary)
	}
	next.replaced, next.replace = context.WithCancel(context.Background())
	return next, nil
}

// use applies the setting to the tier, and starts the tier if it is new.
func (s *tierState) use(n *nodeenv.Process) {
	n.Limiter.AllBacked.Store(s.Stage == backing.On && s.Regions == nil)
	if s.tier == nil {
		return
	}
	s.tier.Use(s.Setting, s.client)
	if s.stopTier == nil {
		s.stopTier = n.Remotes.Start(s.tier.Run)
	}
}

// withOwnFiles returns the server of a setting. If the setting comes from a ccf file, the paths of
// passwords and certificates are taken from this host's ccf file, since they may differ between
// hosts.
func (t *Cluster) withOwnFiles(s backing.Setting) backing.Server {
	if own := &t.FileSetting; own.Stage != backing.Off && s.Auxiliary != "" {
		to, from := &s.Server, &own.Server
		to.PasswordFile, to.SentinelPasswordFile = from.PasswordFile, from.SentinelPasswordFile
		to.CAFile, to.CertFile, to.KeyFile = from.CAFile, from.CertFile, from.KeyFile
	}
	return s.Server
}

// Follow applies each change of the shared setting, until ctx ends.
func (t *Cluster) Follow(ctx context.Context) {
	changed, stop := t.Shared.Changes()
	defer stop()
	for t.Databases.Replicator != nil && ctx.Err() == nil {
		t.applyTier()
		t.announceTier()
		var again <-chan time.Time
		// Keep announcing, because the primary waits to hear that this host can reach the tier.
		if t.state.Load().Stage == backing.Copying {
			again = time.After(tierPoll)
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-again:
		}
	}
}

// tierPoll is how often a host announces whether it reaches the tier, while the tier is being
// turned on. It is also the primary's first delay before it retries a failed step of turning the
// tier on or off.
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
	// Normally the stage Returning brings back the keys that this host has evicted. The stage is skipped
	// if another primary, which never saw the stage On, has canceled the copying.
	if last.tier != nil && last.Stage == backing.On && next.Stage == backing.Off {
		t.Databases.Replicator.Following.NoteMissingKeys()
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
		// Compact the files now that the tier is off. A flush that is still recorded there would
		// otherwise look as if it could be undone.
		t.Compact()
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
	// The new server may have keys that light hosts have cached as absent, so invalidate their
	// caches.
	if next.client != nil && next.client != last.client {
		t.Databases.Replicator.Grants.RevokeGrants()
	}
	for _, m := range t.Databases.Databases() {
		t.AttachTier(m)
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
		return a.Remote != nil && a.Remote.Backing && a.Name != t.FileSetting.Auxiliary
	}
	return t.state.Load().tier != nil || slices.ContainsFunc(t.Process.CCF.Auxiliaries, backs)
}

// newTierOwner returns a random ID for backing.Setting.Owner.
func newTierOwner() string { return rand.Text() }

// AttachTier attaches the current tier to a database, or detaches it if the setting does not cover the
// database. The caller holds Databases.Creating, and no write may run concurrently.
func (t *Cluster) AttachTier(m *localdb.Database) {
	state := t.state.Load()
	switch {
	case m.Replicator == nil, m.Keys.Fenced: // an exact region evicts nothing, so it has no tier
	case m.OwnBacking != "":
		m.SetBacking(m.OwnBacking, t.ownTiers[m.OwnBacking](), backing.On)
	case state.tier != nil && state.Covers(m.Keys.Name):
		m.SetBacking(cmp.Or(state.Auxiliary, defaultTierName), state.tier, state.Stage)
	default:
		m.SetBacking("", nil, backing.Off)
	}
}

// defaultTierName is the auxiliary name of a tier that does not come from a ccf file. A ccf file
// uses the same name for a tier without a class.
const defaultTierName = "VC"
