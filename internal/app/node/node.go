// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/db"
	"lateral/internal/db/shared"
	"lateral/internal/storage/journal"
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
	version          string
	loaderFailed     func(value any, stack []byte) error
	service, host    string
	pid              int
	files            []string
	started          time.Time
	ccf              *ccf.Config
	network          Network
	log              *slog.Logger
	wall             func() time.Time // of time
	time             sharedClock
	timekeeping      timekeeping
	clock            cache.Clock
	regions          regions
	channels         Channels
	holds            *bulk.Holds
	shared           *shared.Store
	overriddenLogins atomic.Pointer[[]cache.Override] // see ReportSettings
	endpoints        []*endpoint
	disks            disks
	remotes          remotes
	tier             clusterTier
	recording        recording
	limiter          limiter
	copies           journal.Copies
	tx               db.Tx // of the ordered regions

	coverage    orderedCoverage
	eviction    evictionState
	forks       forks
	stateDir    string
	fs          vfs.FS
	persistence persistence
	startup     startup
	flushes     *flushed.Keeper // nil without Redis databases on disk
	archive     atomic.Pointer[archive.Archive]
	access      atomic.Pointer[func() cache.ClientAccess] // see ReportAccess
	dataLock    io.Closer                                 // nil unless a region has Persist
	membership  membership                                // as it was at the start
	recorder    membershipRecorder
	founding    founding
	roster      *roster // nil without stateDir or exact regions

	stopping atomic.Bool // sessions are being handed over
	closed   atomic.Bool
	stop     context.CancelFunc
	life     context.Context // of everything that the node runs; set by start
	done     chan struct{}   // closed when every goroutine of the node has ended
	err      error           // why, once done is closed
}

// Open reads the configuration, opens the listeners and joins the cluster. See package
// lateral.
func Open(ctx context.Context, c Config) (*Node, error) {
	n := &Node{service: cmp.Or(c.Service, "lateral"), host: c.Host, pid: os.Getpid(), files: c.Files, stateDir: c.StateDir, started: time.Now(),
		version: c.Version, loaderFailed: c.LoaderFailed, ccf: c.CCF, network: c.Network, log: c.Logger, done: make(chan struct{})}
	n.clock.Node = cache.NodeID(rand.Uint64() | 1)
	n.regions.n = n
	n.startup.done = make(chan struct{})
	n.channels.open(n)
	n.disks.life, n.disks.stop = context.WithCancel(context.WithoutCancel(ctx))
	n.remotes.life, n.remotes.stop = context.WithCancel(context.WithoutCancel(ctx))
	n.regions.table.Store(&regionTable{byName: map[string]*Region{}})
	n.time.steady.wall, n.time.suspended = c.Now, suspensionOf(c.Network)
	n.wall = n.time.now
	n.limiter.open(n.now)
	n.copies.Dataset = n.copySource
	n.limiter.adoptHeap(ctx)
	n.founding.open(ctx)
	n.openHolds()
	n.regions.awake.Store(n.now())
	n.regions.watched = make(chan struct{}, 1)
	if n.log == nil {
		n.log = slog.Default()
	}
	if n.network == nil {
		n.network = machine{}
	}
	n.fs = cmp.Or[vfs.FS](c.FS, fileSystemOf(n.network))
	if err := n.configure(); err != nil {
		return nil, err
	}
	if err := n.lockDataDir(); err != nil {
		return nil, err
	}
	if err := n.claimDataDir(); err != nil {
		n.unlockDataDir()
		return nil, err
	}
	if err := n.openShared(); err != nil {
		n.unlockDataDir()
		return nil, err
	}
	if c.MaxMemory == 0 && n.ccf.MaxMemory != nil {
		c.MaxMemory = *n.ccf.MaxMemory
	}
	n.openPersistence(c.MaxMemory)
	n.openForks()
	for _, a := range n.ccf.Auxiliaries {
		if a.Lateral == nil {
			continue
		}
		e, err := n.openEndpoint(a)
		if err != nil {
			for _, e := range n.endpoints {
				e.closeSockets()
			}
			n.unlockDataDir()
			return nil, err
		}
		n.endpoints = append(n.endpoints, e)
	}
	n.SetMaxMemory(c.MaxMemory)
	err := n.openRemotes()
	if err == nil {
		err = n.openClusterTier()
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
		n.endRemotes()
		n.disks.end()
		n.closeExact()
		for _, e := range n.endpoints {
			e.closeSockets()
		}
		n.unlockDataDir()
		return nil, err
	}
	n.start(ctx)
	return n, nil
}

func (n *Node) configure() (err error) {
	if n.host == "" {
		n.host, err = os.Hostname()
		if err != nil {
			return fmt.Errorf("the name of this host: %w", err)
		}
	}
	if n.ccf == nil {
		n.ccf, err = ccf.Load(n.files...)
		if err != nil {
			return err
		}
	}
	if n.files == nil {
		n.files = n.ccf.Files
	}
	for _, f := range n.ccf.Findings {
		n.log.Log(context.Background(), levelOf(f.Severity), f.String())
	}
	if f, ok := n.ccf.Unlinked(); ok {
		n.log.Log(context.Background(), levelOf(f.Severity), f.String())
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
	n.life = ctx
	for _, e := range n.endpoints {
		if e.listener != nil {
			n.log.Info("listening", "endpoint", e.name, "addr", e.listener.Addr().String(), "cluster", e.cluster())
		}
		g.Go(func() error { return e.run(ctx) })
	}
	g.Go(n.awaitFiles)
	g.Go(func() error { return n.regions.housekeep(ctx) })
	g.Go(func() error { return n.regions.expire(ctx) })
	g.Go(func() error { n.watchMemory(ctx); return nil })
	g.Go(func() error { n.spreadForks(ctx); return nil })
	g.Go(func() error { n.keepShared(ctx); return nil })
	g.Go(func() error { n.publishFlags(ctx); return nil })
	g.Go(func() error { n.followTier(ctx); return nil })
	g.Go(func() error { n.steerTier(ctx); return nil })
	g.Go(func() error { n.sendUses(ctx); return nil })
	g.Go(func() error { n.runExact(ctx); return nil })
	if n.roster != nil {
		g.Go(func() error { n.roster.run(ctx); return nil })
	}
	go func() {
		n.err = g.Wait()
		n.closed.Store(true)
		n.recording.wait()
		n.endRemotes()
		n.err = errors.Join(n.err, n.closePersistence())
		n.keepOnDisk()
		n.closeExact()
		n.unlockDataDir()
		close(n.done)
	}()
}

// Close leaves the cluster. See package lateral.
func (n *Node) Close() error {
	var left []leftover
	var leaveErr error
	n.awaitFiles() // its error is that of the node
	if !n.stopping.Swap(true) {
		n.drainTiers()
		leaveErr = errors.Join(n.leaveExact(), n.leaveOrder())
		left = n.drain()
		n.stop()
	}
	<-n.done
	return errors.Join(n.err, leaveErr, n.lost(left))
}

// Closed reports whether the node has ended, or is about to.
func (n *Node) Closed() bool { return n.closed.Load() }

// Done is closed when the node has ended, by Close, by the context of Open or
// by a failure, which Close then returns.
func (n *Node) Done() <-chan struct{} { return n.done }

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
