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
	"lateral/internal/base/coherence"
	"lateral/internal/base/sleep"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/resp/eventloop"
	"lateral/internal/redis/resp/outputlimit"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/passthrough"
)

// A Server serves RESP clients while Run is running. docs/contributing/concurrency.md gives the
// order of its locks.
type Server struct {
	config    Config
	log       *slog.Logger
	space     *keyspace.Keyspace
	table     *command.Table
	scripts   command.Scripts
	router    *forward.Router
	libraries *library.Registry
	// where to forward commands for the primary; nil without Config.Replicator
	primary forward.PopTarget
	// Connections accepted before backlogUntil may have waited in the listen backlog during a slow
	// startup; see backlogTime.
	backlogUntil time.Time
	// on a light host, the number of primary changes that reconcileNotifier has handled
	primaryChanges atomic.Uint64
	longReply      chan struct{} // a semaphore: one relayed read at a time may fetch a long reply
	attempts       attemptHistories
	outages        outageWatch
	loops          *eventloop.Group
	eagerPopTime   atomic.Int64 // replaces the constant in tests, unless it is 0

	served  sync.WaitGroup  // the goroutines of clients that were not added to an event loop
	stopped context.Context // cancelled when no more requests are to be read
	stop    context.CancelCauseFunc
	// overdue is set stopExecuteTimeout after the shutdown began. No more requests are executed
	// then.
	overdue atomic.Bool
	parking parking
	// waitsEnded interrupts WAIT. It is cancelled together with stopped or, at a restart,
	// parkedWaitTime later.
	waitsEnded context.Context
	endWaits   context.CancelCauseFunc

	started       time.Time
	uptimeSeconds atomic.Int64 // updated once a second, so that commands need not read the clock

	mu              sync.Mutex // guards the fields below; no other lock of this package is taken under it
	clients         map[uint64]*client
	unauthenticated pendingLogins // a subset of clients
	lastID          uint64

	limits     atomic.Pointer[limits] // set by New
	budget     bufferBudget
	peakMemory memoryPeak

	broker        broker
	notifications notificationQueue
	outputLimits  atomic.Pointer[outputlimit.Classes] // set by New

	paused      atomic.Pointer[pause] // the active CLIENT PAUSE, or nil
	subscribers subscribers
	demand      notificationDemand
	users       userTable
	tracking    tracking
	reconciling sync.Mutex // held by reconcileEvents; may be taken under the command lock
	settings    settings
	// the keyspace notification classes, as setting.Classes returns them; set by New
	classes    atomic.Pointer[string]
	counts     serverCounters
	rates      rates
	slowLog    slowLog
	latency    latencyMonitor
	monitors   monitors
	port       atomic.Int64 // the port of the first TCP listener, or 0
	waitLog    waitLog
	onWait     func(keyspace.Wait, time.Duration) // noteWait, stored to avoid an allocation per client
	unread     atomic.Int64                       // bytes of output that clients have not read yet, in total
	statsReset atomic.Pointer[baseline]           // nil before the first CONFIG RESETSTAT
	waiting    atomic.Int64                       // the number of clients that are blocked, paused or waiting for a load
	infoCache  infoCache
	// on a light host, the latest description of the cluster; nil before the first INFO
	clusterInfo atomic.Pointer[clusterInfo]

	lastServing atomic.Int64 // uptimeSeconds when this host was last seen to serve keys

	changedSettings chan struct{} // wakes reportSettings; has capacity 1

	imports imports
	gate    *passthrough.Gate
	saver   saver
	archive *archive.Archive // nil without Config.Archive
	sending chan struct{}    // a semaphore, held while a snapshot is being sent

	wrongProtocolLog, loadingLog, memoryLog logLimiter
}

// New returns a Server, but does not start it. It returns an error if the mapping of databases to
// regions, or a setting, is invalid.
func New(c Config) (*Server, error) {
	c = c.withDefaults()
	values, err := localValues(&c)
	if err != nil {
		return nil, err
	}
	var optional []command.Command
	if c.ClusterEnabled || c.ClusterPort != 0 {
		optional = clusterCommands()
	}
	s := &Server{
		config:  c,
		log:     c.Logger,
		table:   newTable(optional...),
		loops:   eventloop.NewGroup(c.Logger),
		started: time.Now(),
		clients: map[uint64]*client{},

		changedSettings: make(chan struct{}, 1),
	}
	s.settings.Values = values
	s.saver.server, s.sending = s, make(chan struct{}, 1)
	// The keyspace uses the limits, so compute them first.
	s.budget.holders = map[*account]bool{}
	s.budget.extra = s.extraBuffers
	s.fitLimits()
	s.space, err = keyspace.New(keyspace.Config{
		OnSwap:              s.recordSwap,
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

		OnEvents: s.handleEvents,
		Logger:   c.Logger,
	})
	if err != nil {
		return nil, err
	}
	s.libraries = library.NewRegistry(c.Shared, s.checkLibraryHosts)
	s.router = forward.NewRouter(s.space, s.serveExact)
	if c.Replicator != nil {
		s.primary, s.longReply = redis.NewTarget(c.Replicator), make(chan struct{}, 1)
	}
	s.scripts.Limit = s.scriptLimit
	s.stopped, s.stop = context.WithCancelCause(context.Background())
	s.waitsEnded, s.endWaits = context.WithCancelCause(context.Background())
	s.counts.init(s.table)
	s.onWait = s.noteWait
	s.subscribers.init()
	s.demand.server = s
	s.notifications.server = s
	s.broker.server, s.table.Server, s.lastID = s, s, firstClientID(c.Bus)
	s.users.init(s)
	s.tracking.init(s)
	s.gate = newImportGate(s)
	s.openArchive()
	s.openSettings()
	s.logFewerClients()
	// The server is complete, so imports and peers may start calling into it.
	if c.Bulk != nil {
		c.Bulk.Holds().SetDrain(s.awaitAdmitted)
	}
	if c.Replicator != nil {
		s.servePrimary()
	}
	// Open a database before another host's first write reaches it, so that notifications and
	// client-side caching do not miss that write.
	if c.BeforeFirstChange != nil {
		c.BeforeFirstChange(func(region string) { s.space.RegionNamed(region) })
	}
	c.Bus.Serve(peerServer{s})
	// Light hosts may have reported subscribers before the bus had a server to tell.
	if c.Bus.LightHostsMayWant(mayMatchNotification) {
		s.demand.addOfLightHost()
	}
	return s, nil
}

// openRegion opens a region for the keyspace. The commands of an exact region are marked to be
// forwarded to its Raft leader.
func (s *Server) openRegion(name string) (keyspace.Backend, error) {
	store, err := s.config.Open(name)
	if err != nil {
		return keyspace.Backend{}, err
	}
	if coherence.Mode(store.Mode()).Consensus() {
		return keyspace.Backend{Store: exactCopy{store, s.config.Exact(name)}, Forwarded: true}, nil
	}
	backend := keyspace.Backend{Store: store}
	if s.config.Backing != nil {
		backend.Backing = s.config.Backing(name)
	}
	if s.config.Memory != nil {
		backend.Memory = s.config.Memory(store)
	}
	return backend, nil
}

func (s *Server) handleEvents(r *keyspace.Region, events []cache.Event) {
	s.tracking.invalidateChanged(r, events)
	s.notify(r, events)
}

// Run serves the clients of the listeners until ctx is cancelled. It then closes the listeners,
// delivers the outstanding replies, and returns when all connections are closed or kept for the
// next process. It may be called only once.
func (s *Server) Run(ctx context.Context, listeners ...net.Listener) error {
	defer s.settings.unwatch()
	stopFollowingUsers := s.config.Shared.Watch(s.users.follow)
	defer stopFollowingUsers()
	// Commands and background work must outlive ctx, so that the shutdown can finish them.
	serving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	var background, accepting sync.WaitGroup
	background.Go(func() { s.space.Run(serving) })
	background.Go(func() { s.reportSettings(serving) })
	background.Go(func() { s.users.publishPassword(serving) })
	background.Go(func() { sleep.Every(serving, time.Second, s.housekeeper()) })
	background.Go(func() { sleep.Every(serving, loadingPoll, s.checkLoading) })
	if s.isLight() {
		background.Go(func() { sleep.Every(serving, time.Second, func() { s.renewClusterInfo(serving) }) })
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
	if s.archive != nil && !s.isWitness() && !s.isLight() {
		background.Go(func() { s.archive.Run(ctx) })
	}
	for _, ln := range listeners {
		if addr, ok := ln.Addr().(*net.TCPAddr); ok {
			s.port.CompareAndSwap(0, int64(addr.Port))
		}
		accepting.Go(func() { s.accept(ctx, serving, ln) })
	}
	<-ctx.Done()
	// Shut down: stop scripts and imports, stop accepting, finish the clients, and then flush their
	// messages.
	s.space.StopScripts()
	s.imports.close()
	for _, ln := range listeners {
		ln.Close()
	}
	accepting.Wait()
	stopGate()
	s.drain(cancel)
	// Wait for running commands. A script that another host forwarded must get its reply, or that
	// host would send it again to the next primary.
	s.space.WithCommandLock(func() {})
	s.broker.drain()
	s.finishParking()
	cancel()
	background.Wait()
	s.saver.background.Wait()
	return nil
}

// Probe is a liveness check. It blocks while commands are stuck on the command lock, and otherwise
// returns.
func (s *Server) Probe() { s.space.Probe() }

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
