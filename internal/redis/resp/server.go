// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/resp/admin"
	"lateral/internal/redis/resp/eventloop"
	"lateral/internal/redis/resp/handover"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/resp/info"
	"lateral/internal/redis/resp/pubsub"
	"lateral/internal/redis/resp/restart"
	"lateral/internal/redis/resp/stats"
	"lateral/internal/redis/setting"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/passthrough"
)

// These types are part of the server's configuration.
type (
	Config      = host.Config
	MemoryLimit = host.MemoryLimit
	Logins      = acl.Logins
	Passwords   = acl.Passwords
	Handover    = handover.Bundle
)

// A Server serves RESP clients while Run is running. docs/contributing/concurrency.md gives the
// order of its locks.
type Server struct {
	host  *host.Host
	log   *slog.Logger       // host.Logger
	space *keyspace.Keyspace // host.Keyspace
	table *command.Table
	// where to forward commands for the primary; nil without Config.Replicator
	primary forward.Target

	// These parts do the jobs other than serving connections.
	pubsub *pubsub.Hub
	admin  *admin.Server
	info   *info.Server
	stats  *stats.Server
	gate   *passthrough.Gate
	// listensRemotely is true if a listener accepts clients from other machines.
	listensRemotely atomic.Bool
	parking         restart.Lot

	// Connections accepted before backlogUntil may have waited in the listen backlog during a slow
	// startup; see backlogTime.
	backlogUntil time.Time
	longReply    chan struct{} // a semaphore: one relayed read at a time may fetch a long reply
	attempts     attemptHistories
	outages      outageWatch
	loops        *eventloop.Group
	eagerPopTime atomic.Int64 // replaces the constant in tests, unless it is 0

	served sync.WaitGroup          // the goroutines of clients that were not added to an event loop
	stop   context.CancelCauseFunc // cancels host.Stopped
	// overdue is set stopExecuteTimeout after the shutdown began. No more requests are executed
	// then.
	overdue atomic.Bool
	// waitsEnded interrupts WAIT. It is cancelled together with host.Stopped or, at a restart,
	// parkedWaitTime later.
	waitsEnded context.Context
	endWaits   context.CancelCauseFunc

	uptimeSeconds atomic.Int64 // updated once a second, so that commands need not read the clock

	mu              sync.Mutex // guards the fields below; no other lock of this package is taken under it
	clients         map[uint64]*client
	unauthenticated pendingLogins // a subset of clients
	lastID          uint64

	limits       atomic.Pointer[limits] // set by New
	budget       bufferBudget
	outputLimits atomic.Pointer[setting.ClassOutputLimits] // set by New
	unread       atomic.Int64                              // bytes of output that clients have not read yet, in total

	paused      atomic.Pointer[pause] // the active CLIENT PAUSE, or nil
	monitors    monitors
	unswept     atomic.Bool                        // the ACL rules have changed, so the housekeeper must check the clients once more
	port        atomic.Int64                       // the port of the first TCP listener, or 0
	onWait      func(keyspace.Wait, time.Duration) // stats.NoteWait, stored to avoid an allocation per client
	waiting     atomic.Int64                       // the number of clients that are blocked, paused or waiting for a load
	lastServing atomic.Int64                       // uptimeSeconds when this host was last seen to serve keys

	wrongProtocolLog, loadingLog, memoryLog, lockoutLog logLimiter
}

// New returns a Server, but does not start it. It returns an error if the mapping of databases to
// regions, or a setting, is invalid.
func New(c Config) (*Server, error) {
	h, stop, err := host.New(c)
	if err != nil {
		return nil, err
	}
	c = h.Config
	var optional []command.Command
	if c.ClusterEnabled || c.ClusterPort != 0 {
		optional = clusterCommands()
	}
	s := &Server{
		host:    h,
		stop:    stop,
		log:     c.Logger,
		table:   newTable(optional...),
		loops:   eventloop.NewGroup(c.Logger),
		clients: map[uint64]*client{},
	}
	s.stats = stats.New(s.table, eventloop.MaxLoops())
	s.pubsub = pubsub.New(h, s.findPubSub)
	s.parking.Host, s.parking.Hub = h, s.pubsub
	// The keyspace uses the limits, so compute them first.
	s.budget.holders = map[*account]bool{}
	s.budget.extra = s.extraBuffers
	s.fitLimits()
	s.space, err = keyspace.New(keyspace.Config{
		Map:                 c.Map,
		Open:                s.openRegion,
		OnDemand:            c.OnDemand,
		Exists:              c.Exists,
		ExistsVersion:       c.ExistsVersion,
		Vacant:              c.Vacant,
		Replicator:          c.Replicator,
		CreateOrdered:       c.CreateOrdered,
		Atomic:              c.Atomic,
		FetchLimit:          s.replyLimit,
		UnlimitedWorkMemory: func() int { return s.limits.Load().unlimitedWorkMemory },

		OnEvents: s.pubsub.HandleEvents,
		Logger:   c.Logger,
	})
	if err != nil {
		return nil, err
	}
	h.Keyspace, h.Scripts.Limit = s.space, s.scriptLimit
	h.Libraries = library.NewRegistry(c.Shared, h.CheckLibraryHosts)
	h.Users = acl.NewTable(c.Logins, builtIn(), c.Shared, c.Replicator, c.Logger)
	if c.Replicator != nil {
		s.primary, s.longReply = redis.NewTarget(c.Replicator), make(chan struct{}, 1)
	}
	s.waitsEnded, s.endWaits = context.WithCancelCause(context.Background())
	s.onWait = s.stats.NoteWait
	s.table.Server, s.lastID = s, firstClientID(c.Bus)
	s.gate = newImportGate(s)
	s.admin = admin.New(h, connections{s}, s.gate)
	s.info = info.New(h, connections{s}, s.stats, s.admin)
	s.admin.FollowSettings()
	s.logFewerClients()
	// The server is complete, so imports and peers may start calling into it.
	if c.Bulk != nil {
		c.Bulk.Holds().SetDrain(s.awaitAdmitted)
		c.Bulk.RefuseWrites(func(region string) bool { return s.gate.IsOn() && s.space.RegionNamed(region) != nil })
	}
	if c.Replicator != nil {
		s.servePrimary()
	}
	// Open a database before another host's first write reaches it, so that notifications and
	// client-side caching do not miss that write.
	if c.BeforeFirstChange != nil {
		c.BeforeFirstChange(func(region string) { s.space.RegionNamed(region) })
	}
	c.Bus.Serve(peerServer{s.pubsub, s})
	s.pubsub.FindLightSubscribers()
	return s, nil
}

// openRegion opens a region for the keyspace.
func (s *Server) openRegion(name string) (keyspace.Backend, error) {
	store, err := s.host.Open(name)
	if err != nil {
		return keyspace.Backend{}, err
	}
	backend := keyspace.Backend{Store: store, LocalReads: s.host.LocalReads != nil && s.host.LocalReads(name)}
	if s.host.Backing != nil {
		backend.Backing = s.host.Backing(name)
	}
	if s.host.Memory != nil {
		backend.Memory = s.host.Memory(store)
	}
	return backend, nil
}

// Run serves the clients of the listeners until ctx is cancelled. It then closes the listeners,
// delivers the outstanding replies, and returns when all connections are closed or kept for the
// next process. It may be called only once.
func (s *Server) Run(ctx context.Context, listeners ...net.Listener) error {
	defer s.admin.Close()
	stopFollowingUsers := s.host.Shared.Watch(s.followUsers)
	defer stopFollowingUsers()
	// Commands and background work must outlive ctx, so that the shutdown can finish them.
	serving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var background, accepting sync.WaitGroup
	background.Go(func() { s.space.Run(serving) })
	background.Go(func() { s.admin.ReportSettings(serving) })
	background.Go(func() { s.host.Users.PublishPassword(serving) })
	background.Go(func() { sleep.Every(serving, time.Second, s.housekeeper()) })
	background.Go(func() { sleep.Every(serving, loadingPoll, s.checkLoading) })
	if s.host.IsLight() {
		background.Go(func() { sleep.Every(serving, time.Second, func() { s.info.RenewClusterInfo(serving) }) })
	}
	listeners = s.wrapForEventLoops(listeners)
	// Learn the cluster's users, and resume the previous process's clients, before accepting new
	// connections.
	began := time.Now()
	s.awaitUsers(ctx)
	if time.Since(began) > backlogTime {
		s.backlogUntil = time.Now().Add(backlogTime)
	}
	s.resume(serving)
	stopGate := s.gate.Start(ctx)
	background.Go(func() { s.admin.RunBackups(ctx) })
	for _, ln := range listeners {
		if addr, ok := ln.Addr().(*net.TCPAddr); ok {
			s.port.CompareAndSwap(0, int64(addr.Port))
			s.listensRemotely.CompareAndSwap(false, !addr.IP.IsLoopback())
		}
		accepting.Go(func() { s.accept(ctx, serving, ln) })
	}
	<-ctx.Done()
	// Shut down: stop scripts and imports, stop accepting, finish the clients, and then flush their
	// messages.
	s.space.StopScripts()
	s.admin.StopImports()
	for _, ln := range listeners {
		ln.Close()
	}
	accepting.Wait()
	stopGate()
	s.drain(cancel)
	// Wait for running commands. A script that another host forwarded must get its reply, or that
	// host would send it again to the next primary.
	s.space.WithCommandLock(func() {})
	s.pubsub.Drain()
	s.parking.Finish()
	cancel()
	background.Wait()
	return nil
}

// Probe is a liveness check. It blocks while commands are stuck on the command lock, and otherwise
// returns.
func (s *Server) Probe() { s.space.Probe() }

// Status returns counters and current values. It may be called concurrently, whether or not
// Run is running.
func (s *Server) Status() *cache.RespStatus {
	st := connections{s}.Describe().RespStatus
	s.stats.AddDetails(st)
	return st
}

// SlowCommands returns the latest n entries of the slow log, the newest first.
func (s *Server) SlowCommands(n int) []stats.SlowCommand { return s.stats.SlowCommands(n) }

// LongWaits returns the latest n entries of the log of long waits, the newest first.
func (s *Server) LongWaits(n int) []stats.LongWait { return s.stats.LongWaits(n) }

// Snapshot returns a snapshot of the databases. The server need not be running.
func (s *Server) Snapshot(ctx context.Context) (*backup.Snapshot, error) {
	return s.admin.Snapshot(ctx)
}

// StoredSettings returns the settings stored in the cluster, in the form that CONFIG GET shows.
func StoredSettings(store *settingstore.Store) map[string]string { return admin.StoredSettings(store) }

// allClients returns the clients, in no order.
func (s *Server) allClients() []*client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.AppendSeq(make([]*client, 0, len(s.clients)), maps.Values(s.clients))
}

// client returns the client with an id, or nil.
func (s *Server) client(id uint64) *client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clients[id]
}

// A logLimiter keeps clients from flooding the log with one kind of line.
type logLimiter struct {
	last atomic.Int64 // when a line was last allowed, in ns since 1970
}

func (l *logLimiter) allow(interval time.Duration) bool {
	now, last := time.Now().UnixNano(), l.last.Load()
	if now-last < int64(interval) {
		return false
	}
	return l.last.CompareAndSwap(last, now)
}
