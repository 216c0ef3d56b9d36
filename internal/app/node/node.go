// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/cluster/mesh/survey"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/evictionflags"
	"lateral/internal/db/localdb"
	"lateral/internal/db/membership"
	"lateral/internal/db/raftimport"
	"lateral/internal/db/settingstore"
	"lateral/internal/db/tierimport"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/engine/tieradmin"
	"lateral/internal/redis/setting"
	"lateral/internal/regions/cached"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/bulkload"
	"lateral/internal/transfer/bulkload/ingest"
)

// Config holds the settings for Open. Most fields correspond to those of lateral.Config. Package
// lateral supplies the others.
type Config struct {
	Service string
	Host    string
	Files   []string

	CCF      *ccf.Config
	Network  nodeenv.Network
	Logger   *slog.Logger
	Now      func() time.Time
	StateDir string
	FS       vfs.FS // the file system for persistent regions; nil means the real one

	MaxMemory   int64
	AppendFsync string

	Version string
	// LoaderFailed builds the error for a loader that panicked with value. value is nil if the
	// loader called runtime.Goexit.
	LoaderFailed func(value any, stack []byte) error
}

// A Node is one service's member of the cluster. Its methods may be called by
// many goroutines at once.
type Node struct {
	local        nodeenv.Process
	servers      map[string]*cached.RemoteServer // the remote tiers of the ccf, by auxiliary
	version      string
	loaderFailed func(value any, stack []byte) error
	files        []string
	regions      regions
	overhead     overhead
	bus          *bus.Bus
	questions    *survey.Exchange
	importer     ingest.Writer
	holds        *bulkload.Holds
	raftImport   *raftimport.Importer
	diskTiers    *tierimport.Import // nil unless this start loads the disk tiers of an earlier release
	shared       *settingstore.Store
	// this host's passwords and users that have no effect; set by ReportSettings
	overriddenLogins atomic.Pointer[[]cache.Override]
	endpoints        []*endpoint
	tier             tieradmin.Cluster
	sqlWitness       *witnessadmin.Admin // nil on a node without databases
	recording        historyRecorder

	dbs             localdb.Set
	registry        membership.Registry
	evictionMu      sync.Mutex // held while eviction rules are computed and applied
	rewinding       sync.Mutex // serializes calls of rewind
	notingModes     sync.Mutex // serializes calls of noteOtherModes
	eviction        evictionflags.Eviction
	persistence     persistence
	syncPolicy      atomic.Pointer[setting.SyncPolicy] // set by openReplicator, before any database changes
	insistsOnSaving atomic.Bool                        // see InsistOnSaving
	flushes         *archive.FlushKeeper               // saves flushed data for recovery; nil without Redis databases on disk
	archive         atomic.Pointer[archive.Archive]
	profile         atomic.Pointer[cache.Profile]             // caches ownProfile
	access          atomic.Pointer[func() cache.ClientAccess] // returns the access rules of the client listeners; set by ReportAccess

	stop context.CancelFunc
	err  error // why the node has stopped; valid once nodeenv.Done is closed
}

// Bus returns the message bus that connects this node's Redis server with the Redis servers of its
// peers.
func (n *Node) Bus() *bus.Bus { return n.bus }

// Open reads the configuration, opens the listeners and joins the cluster. See package
// lateral.
func Open(ctx context.Context, c Config) (*Node, error) {
	n := newNode(ctx, c)
	if err := n.configure(); err != nil {
		return nil, err
	}
	if err := n.setAppendFsync(c.AppendFsync); err != nil {
		return nil, err
	}
	// Lock the data directory, and open the state that the endpoints depend on. Every failure from
	// here on must release the lock.
	if err := n.local.LockDataDir(); err != nil {
		return nil, err
	}
	if err := n.registry.ClaimDataDir(); err != nil {
		n.local.UnlockDataDir()
		return nil, err
	}
	if err := n.openShared(); err != nil {
		n.local.UnlockDataDir()
		return nil, err
	}
	if c.MaxMemory == 0 && n.local.CCF.MaxMemory != nil {
		c.MaxMemory = *n.local.CCF.MaxMemory
	}
	err := n.findDiskTiers(c.MaxMemory)
	defer n.diskTiers.Close()
	if err != nil {
		n.local.UnlockDataDir()
		return nil, err
	}
	n.openPersistence(c.MaxMemory)
	// Open one endpoint for each lateral auxiliary.
	for _, a := range n.local.CCF.Auxiliaries {
		if a.Lateral == nil {
			continue
		}
		e, err := n.openEndpoint(ctx, a)
		if err != nil {
			for _, e := range n.endpoints {
				e.Net.CloseSockets()
			}
			n.local.UnlockDataDir()
			return nil, err
		}
		n.endpoints = append(n.endpoints, e)
	}
	n.connectParts()
	n.openSQLWitness(ctx)
	n.SetMaxMemory(c.MaxMemory)
	// Open the tiers, the regions and the replicator, and read the data files. Each step needs the
	// ones before it.
	err = cached.OpenRemotes(&n.local, n.servers)
	if err == nil {
		err = n.tier.Open()
	}
	if err == nil {
		err = n.openRegions()
	}
	if err == nil {
		err = n.openRaftImport()
	}
	if err == nil {
		err = n.openReplicator()
	}
	if err == nil {
		err = n.beginLoad(ctx)
	}
	if err != nil {
		cached.EndRemotes(&n.local, n.regions.caches())
		n.local.Disks.End()
		for _, e := range n.endpoints {
			e.Net.CloseSockets()
		}
		n.local.UnlockDataDir()
		return nil, err
	}
	n.start(ctx)
	return n, nil
}

// newNode returns a node that has opened no file or socket yet.
func newNode(ctx context.Context, c Config) *Node {
	n := &Node{files: c.Files, version: c.Version, loaderFailed: c.LoaderFailed}
	n.local = nodeenv.Process{Service: cmp.Or(c.Service, "lateral"), Host: c.Host, PID: os.Getpid(), StateDir: c.StateDir, Started: time.Now(),
		CCF: c.CCF, Network: c.Network, Log: c.Logger, Done: make(chan struct{})}
	n.dbs.Process, n.dbs.Creating = &n.local, &n.regions.mu
	n.local.Clock.Node = cache.NodeID(rand.Uint64() | 1)
	n.regions.n, n.registry.Process, n.servers = n, &n.local, map[string]*cached.RemoteServer{}
	n.local.Startup.Done = make(chan struct{})
	n.bus = bus.New(bus.Config{Hub: n.hub, DownAfter: n.downAfter, CanReceive: func(bytes int64) bool { return n.local.Limiter.Budget.CanReceive(bytes) }})
	n.local.Disks.Life, n.local.Disks.Stop = context.WithCancel(context.WithoutCancel(ctx))     // #nosec G118 -- called when the node closes
	n.local.Remotes.Life, n.local.Remotes.Stop = context.WithCancel(context.WithoutCancel(ctx)) // #nosec G118 -- called when the node closes
	n.regions.table.Store(&regionTable{byName: map[string]*Region{}})
	n.local.Time.Steady.Wall, n.local.Time.Suspended = c.Now, nodeenv.SuspensionOf(c.Network)
	n.local.Wall = n.local.Time.Now
	n.local.Limiter.Open(n.local.Now)
	n.dbs.Copies.Dataset = n.copySource
	n.local.Limiter.AdoptHeap(ctx)
	n.registry.Founding.Open(ctx)
	n.openHolds()
	n.local.Awake.Store(n.local.Now())
	n.regions.expiryWake, n.regions.sweepWake = make(chan struct{}, 1), make(chan struct{}, 1)
	if n.local.Log == nil {
		n.local.Log = slog.Default()
	}
	if n.local.Network == nil {
		n.local.Network = nodeenv.Machine{}
	}
	n.local.FS = cmp.Or[vfs.FS](c.FS, nodeenv.FileSystemOf(n.local.Network))
	return n
}

// connectParts connects the tier administration and the importer. It must run
// after the endpoints are opened, and before the regions are.
func (n *Node) connectParts() {
	n.local.Limiter.Light = n.isLight()
	n.tier = tieradmin.Cluster{Process: &n.local, Databases: &n.dbs, Shared: n.shared, Changed: n.applyRules}
	if n.persistence.store != nil {
		n.tier.Compact = n.persistence.store.Compact
	}
	n.importer = ingest.Writer{Process: &n.local, Replicator: n.Replicator(), Held: n.holds, Prepare: n.prepareBatch, Damaged: damagedFiles{n},
		Removals: &n.dbs.Stages.Removals, Region: func(name string) ingest.Region { return n.regions.lookup(name) }}
}

// configure fills in the host name, loads the configuration files if necessary, adds the machine's
// security settings, and logs the findings.
func (n *Node) configure() (err error) {
	if n.local.Host == "" {
		n.local.Host, err = os.Hostname()
		if err != nil {
			return fmt.Errorf("the name of this host: %w", err)
		}
	}
	if n.local.CCF == nil {
		n.local.CCF, err = ccf.Load(n.files...)
		if err != nil {
			return err
		}
	}
	if network, ok := n.local.Network.(nodeenv.PrivateNetwork); ok && network.IsPrivate() {
		n.local.CCF = ccf.OnPrivateNetwork(n.local.CCF)
	} else if n.local.CCF, err = ccf.OnMachine(n.local.CCF); err != nil {
		return err
	}
	if n.files == nil {
		n.files = n.local.CCF.Files
	}
	n.regions.indexConfig(n.local.CCF)
	for _, f := range n.local.CCF.Findings {
		n.local.Log.Log(context.Background(), levelOf(f.Severity), f.String())
	}
	if f, ok := n.local.CCF.Unlinked(); ok {
		n.local.Log.Log(context.Background(), levelOf(f.Severity), f.String())
	}
	return nil
}

func levelOf(s ccf.Severity) slog.Level {
	switch s {
	case ccf.Error:
		return slog.LevelError
	case ccf.Warning:
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// start launches the goroutines that run for as long as the node does.
func (n *Node) start(ctx context.Context) {
	ctx, n.stop = context.WithCancel(ctx)
	g, ctx := errgroup.WithContext(ctx)
	n.local.Life = ctx
	for _, e := range n.endpoints {
		if e.Net.Listener != nil {
			n.local.Log.Info("listening", "endpoint", e.name, "addr", e.Net.Listener.Addr().String(), "cluster", e.Net.Cluster())
		}
		g.Go(func() error { return e.run(ctx) })
	}
	g.Go(n.local.AwaitFiles)
	g.Go(func() error { return n.regions.housekeep(ctx) })
	g.Go(func() error { return n.regions.expire(ctx) })
	g.Go(func() error { return n.regions.sweepExpired(ctx) })
	g.Go(func() error { n.watchMemory(ctx); return nil })
	g.Go(func() error { n.runSharedSettings(ctx); return nil })
	g.Go(func() error { n.holds.Run(ctx); return nil })
	g.Go(func() error { n.eviction.PublishFlags(ctx, n.Replicator()); return nil })
	g.Go(func() error { n.tier.Follow(ctx); return nil })
	g.Go(func() error { n.tier.RunStages(ctx); return nil })
	if n.sqlWitness != nil {
		g.Go(func() error { n.sqlWitness.Run(ctx); return nil })
	}
	g.Go(func() error { n.sendUses(ctx); return nil })
	g.Go(func() error { n.raftImport.Run(ctx); return nil })
	// When they have all exited, close the tiers and the files. The data directory is unlocked
	// last.
	go func() {
		n.err = g.Wait()
		n.local.Closed.Store(true)
		n.recording.wait()
		cached.EndRemotes(&n.local, n.regions.caches())
		n.err = errors.Join(n.err, n.closePersistence())
		cached.FlushAndCloseDisks(&n.local, n.regions.caches())
		n.local.UnlockDataDir()
		close(n.local.Done)
	}()
}

// Close leaves the cluster. See package lateral.
func (n *Node) Close() error {
	var left []undrainedRegion
	var leaveErr error
	n.local.AwaitFiles() // a load error is returned below, as part of n.err
	// Only the first call hands the data over and stops the node. Later calls just wait.
	if !n.local.Stopping.Swap(true) {
		n.tier.Drain()
		leaveErr = n.dbs.LeaveReplication()
		left = n.drain()
		for _, m := range n.persistentRegions() {
			m.UpdateModeNotes()
		}
		n.bus.Flush()
		if o := n.Replicator(); o != nil && n.insistsOnSaving.Load() {
			o.Disks.AwaitSaved(n.local.Life)
		}
		n.stop()
	}
	<-n.local.Done
	return errors.Join(n.err, leaveErr, n.handoverError(left))
}

// InsistOnSaving makes Close wait indefinitely while acknowledged writes of a database are on no disk.
// It is meant for a service, whose operator can end the wait with a signal.
func (n *Node) InsistOnSaving() { n.insistsOnSaving.Store(true) }

// Done returns a channel that is closed when the node has stopped: by Close, because the context of
// Open is done, or after a failure, which Close then returns.
func (n *Node) Done() <-chan struct{} { return n.local.Done }

// Barrier returns when every linked peer has applied what was written on this
// node before the call, or when ctx ends.
func (n *Node) Barrier(ctx context.Context) error {
	if o := n.Replicator(); o != nil {
		if err := o.AwaitWrites(ctx); err != nil {
			return err
		}
	}
	for _, e := range n.endpoints {
		if err := e.mesh.Barrier(ctx); err != nil {
			return err
		}
	}
	return nil
}
