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

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/db"
	"lateral/internal/db/shared"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/flushed"
	"lateral/internal/transfer/bulk"
)

// Config is what a node is opened from. Its fields are those of lateral.Config, and
// what package lateral has for it.
type Config struct {
	Service string
	Host    string
	Files   []string

	CCF      *ccf.Config
	Network  Network
	Logger   *slog.Logger
	Now      func() time.Time
	StateDir string
	FS       vfs.FS // of the regions with Persist; nil is the machine's own

	MaxMemory int64

	Version string
	// LoaderFailed returns the error of a loader that has panicked with a value, or, if
	// that is nil, has ended its goroutine.
	LoaderFailed func(value any, stack []byte) error
}

// A Node is one service's member of the cluster. Its methods may be called by
// many goroutines at once.
type Node struct {
	local            process
	servers          map[string]*remoteServer // the remote tiers of the ccf, by auxiliary
	version          string
	loaderFailed     func(value any, stack []byte) error
	files            []string
	regions          regions
	channels         Channels
	importer         importWriter
	holds            *bulk.Holds
	shared           *shared.Store
	overriddenLogins atomic.Pointer[[]cache.Override] // see ReportSettings
	endpoints        []*endpoint
	tier             clusterTier
	recording        recording
	tx               db.Tx // of the ordered regions

	dbs         orderedSet
	exact       exactSet
	registry    registry
	rules       sync.Mutex // held while the rules of eviction are derived and set
	rewinding   sync.Mutex // held by rewind
	eviction    evictionState
	persistence persistence
	flushes     *flushed.Keeper // nil without Redis databases on disk
	archive     atomic.Pointer[archive.Archive]
	access      atomic.Pointer[func() cache.ClientAccess] // see ReportAccess

	stop context.CancelFunc
	err  error // why, once done is closed
}

// Open reads the configuration, opens the listeners and joins the cluster. See package
// lateral.
func Open(ctx context.Context, c Config) (*Node, error) {
	n := &Node{files: c.Files, version: c.Version, loaderFailed: c.LoaderFailed}
	n.local = process{service: cmp.Or(c.Service, "lateral"), host: c.Host, pid: os.Getpid(), stateDir: c.StateDir, started: time.Now(),
		ccf: c.CCF, network: c.Network, log: c.Logger, done: make(chan struct{})}
	n.dbs.n, n.dbs.creating = &n.local, &n.regions.mu
	n.local.clock.Node = cache.NodeID(rand.Uint64() | 1)
	n.regions.n, n.registry.n, n.servers = n, &n.local, map[string]*remoteServer{}
	n.local.startup.done = make(chan struct{})
	n.channels.open(n)
	n.local.disks.life, n.local.disks.stop = context.WithCancel(context.WithoutCancel(ctx))
	n.local.remotes.life, n.local.remotes.stop = context.WithCancel(context.WithoutCancel(ctx))
	n.regions.table.Store(&regionTable{byName: map[string]*Region{}})
	n.local.time.steady.wall, n.local.time.suspended = c.Now, suspensionOf(c.Network)
	n.local.wall = n.local.time.now
	n.local.limiter.open(n.local.now)
	n.dbs.copies.Dataset = n.copySource
	n.local.limiter.adoptHeap(ctx)
	n.registry.founding.open(ctx)
	n.openHolds()
	n.local.awake.Store(n.local.now())
	n.regions.watched = make(chan struct{}, 1)
	if n.local.log == nil {
		n.local.log = slog.Default()
	}
	if n.local.network == nil {
		n.local.network = machine{}
	}
	n.local.fs = cmp.Or[vfs.FS](c.FS, fileSystemOf(n.local.network))
	if err := n.configure(); err != nil {
		return nil, err
	}
	if err := n.local.lockDataDir(); err != nil {
		return nil, err
	}
	if err := n.registry.claimDataDir(); err != nil {
		n.local.unlockDataDir()
		return nil, err
	}
	if err := n.openShared(); err != nil {
		n.local.unlockDataDir()
		return nil, err
	}
	if c.MaxMemory == 0 && n.local.ccf.MaxMemory != nil {
		c.MaxMemory = *n.local.ccf.MaxMemory
	}
	n.openPersistence(c.MaxMemory)
	n.dbs.openForks(n.reportFork)
	for _, a := range n.local.ccf.Auxiliaries {
		if a.Lateral == nil {
			continue
		}
		e, err := n.openEndpoint(a)
		if err != nil {
			for _, e := range n.endpoints {
				e.net.closeSockets()
			}
			n.local.unlockDataDir()
			return nil, err
		}
		n.endpoints = append(n.endpoints, e)
	}
	n.connectParts()
	n.SetMaxMemory(c.MaxMemory)
	err := openRemotes(&n.local, n.servers)
	if err == nil {
		err = n.tier.openClusterTier()
	}
	if err == nil {
		err = n.openRegions()
	}
	if err == nil {
		err = n.openOrder()
	}
	if err == nil {
		err = n.beginLoad(ctx)
	}
	if err != nil {
		endRemotes(&n.local, n.regions.caches())
		n.local.disks.end()
		n.exact.closeExact()
		for _, e := range n.endpoints {
			e.net.closeSockets()
		}
		n.local.unlockDataDir()
		return nil, err
	}
	n.start(ctx)
	return n, nil
}

// connectParts follows the endpoints, and precedes the regions.
func (n *Node) connectParts() {
	n.local.limiter.light = n.isLight()
	n.tier = clusterTier{n: &n.local, dbs: &n.dbs, shared: n.shared, changed: n.applyRules}
	if n.persistence.store != nil {
		n.tier.compact = n.persistence.store.Compact
	}
	n.connectExact()
	n.importer = importWriter{n: &n.local, order: n.Order(), holds: n.holds, prepare: n.prepareBatch,
		region: func(name string) importRegion { return n.regions.lookup(name) }}
}

func (n *Node) configure() (err error) {
	if n.local.host == "" {
		n.local.host, err = os.Hostname()
		if err != nil {
			return fmt.Errorf("the name of this host: %w", err)
		}
	}
	if n.local.ccf == nil {
		n.local.ccf, err = ccf.Load(n.files...)
		if err != nil {
			return err
		}
	}
	if n.files == nil {
		n.files = n.local.ccf.Files
	}
	for _, f := range n.local.ccf.Findings {
		n.local.log.Log(context.Background(), levelOf(f.Severity), f.String())
	}
	if f, ok := n.local.ccf.Unlinked(); ok {
		n.local.log.Log(context.Background(), levelOf(f.Severity), f.String())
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

// start runs everything that lives as long as the node.
func (n *Node) start(ctx context.Context) {
	ctx, n.stop = context.WithCancel(ctx)
	g, ctx := errgroup.WithContext(ctx)
	n.local.life = ctx
	for _, e := range n.endpoints {
		if e.net.listener != nil {
			n.local.log.Info("listening", "endpoint", e.name, "addr", e.net.listener.Addr().String(), "cluster", e.net.cluster())
		}
		g.Go(func() error { return e.run(ctx) })
	}
	g.Go(n.local.awaitFiles)
	g.Go(func() error { return n.regions.housekeep(ctx) })
	g.Go(func() error { return n.regions.expire(ctx) })
	g.Go(func() error { n.watchMemory(ctx); return nil })
	g.Go(func() error { n.spreadForks(ctx); return nil })
	g.Go(func() error { n.keepShared(ctx); return nil })
	g.Go(func() error { n.eviction.publishFlags(ctx, n.Order()); return nil })
	g.Go(func() error { n.tier.followTier(ctx); return nil })
	g.Go(func() error { n.tier.steerTier(ctx); return nil })
	g.Go(func() error { n.sendUses(ctx); return nil })
	g.Go(func() error { n.exact.runExact(ctx); return nil })
	go func() {
		n.err = g.Wait()
		n.local.closed.Store(true)
		n.recording.wait()
		endRemotes(&n.local, n.regions.caches())
		n.err = errors.Join(n.err, n.closePersistence())
		keepOnDisk(&n.local, n.regions.caches())
		n.exact.closeExact()
		n.local.unlockDataDir()
		close(n.local.done)
	}()
}

// Close leaves the cluster. See package lateral.
func (n *Node) Close() error {
	var left []leftover
	var leaveErr error
	n.local.awaitFiles() // its error is that of the node
	if !n.local.stopping.Swap(true) {
		n.tier.drainTiers()
		leaveErr = errors.Join(n.exact.leaveExact(), n.dbs.leaveOrder())
		left = n.drain()
		n.stop()
	}
	<-n.local.done
	return errors.Join(n.err, leaveErr, n.lost(left))
}

// Closed reports whether the node has ended, or is about to.
func (n *Node) Closed() bool { return n.local.closed.Load() }

// Done is closed when the node has ended, by Close, by the context of Open or
// by a failure, which Close then returns.
func (n *Node) Done() <-chan struct{} { return n.local.done }

// Barrier returns when every linked peer has applied what was written on this
// node before the call, or when ctx ends.
func (n *Node) Barrier(ctx context.Context) error {
	if o := n.Order(); o != nil {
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
