// SPDX-License-Identifier: Apache-2.0

// Package service implements lateral run. It wraps a node with everything that a server process
// needs: flags and configuration files, the RESP and HTTP listeners, the dashboard, metrics,
// logging, memory management, and integration with systemd.
//
// Start with these files:
//
//   - service.go: the flags (Options), and the state of a running service
//   - plan.go: how flags and files are resolved into a Plan, without side effects
//   - run.go: startup, signals and shutdown, in order
//   - resp.go and http.go: the two APIs
//   - heap.go: how the process is kept within its memory limit
//
// redis_flags.go translates Redis-style flags and redis.conf files. systemd.go, activation.go, stored_sockets.go
// and restart.go deal with systemd.
package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"lateral"
	"lateral/internal/app/console"
	"lateral/internal/app/node"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/cluster/rotation"
	"lateral/internal/db/membership"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/ops/metrics"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/storage/limits"
)

// Run runs a service until ctx ends or the service fails. It logs to stderr. It also writes any
// error there, and then returns it wrapped in Reported.
func Run(ctx context.Context, o *Options, stderr *console.Screen) error {
	disableHugePages()
	// Without this, Go exits the process when the reader of standard error goes away.
	broken := make(chan os.Signal, 1)
	signal.Notify(broken, syscall.SIGPIPE)
	defer signal.Stop(broken)
	queue := newLogQueue(stderr.Writer)
	defer queue.flush()
	screen := *stderr
	screen.Writer = queue

	context.AfterFunc(ctx, func() { signal.Reset(os.Interrupt, syscall.SIGTERM) }) // a second signal ends the process at once
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)

	err := errRestart
	for errors.Is(err, errRestart) {
		options := o.clone()
		err = options.run(ctx, &screen, queue, hup)
	}
	if r := (Reported{}); err == nil || errors.As(err, &r) {
		return err
	}
	o.Report(&screen, err)
	return Reported{err}
}

// errRestart is returned by run to make Run start the service again in the same process.
var errRestart = errors.New("the service is restarting")

// run starts the service, waits until it must stop, and shuts it down.
func (o *Options) run(ctx context.Context, stderr *console.Screen, queue *logQueue, hup <-chan os.Signal) error {
	restart := watchRestartSignal()
	defer signal.Stop(restart)
	v, lns, err := o.open(queue)
	if err != nil {
		return err
	}
	// The APIs get their own context. After ctx is done the node still hands over its changes, and
	// the HTTP API is served until the node is closed.
	serveCtx, stopHTTP := context.WithCancel(context.WithoutCancel(ctx))
	http := make(chan error, 1)
	activated := v.newActivatedHTTP(serveCtx)
	go func() { http <- v.serveHTTP(serveCtx, lns, activated) }()
	clients, err := v.serveRESP(serveCtx)
	if err != nil {
		v.node.Close()
		stopHTTP()
		return errors.Join(err, <-http)
	}
	v.log.Info("started", "service", o.Service, "socket", lns.all.Addr().String(), "files", v.plan.Files)
	v.welcome(stderr)
	// Report the service's state to systemd and to the log until it is time to stop.
	notify, endNotifying := v.notifySystemd(v.condition)
	defer endNotifying()
	logCtx, stopLog := context.WithCancel(ctx)
	var logging sync.WaitGroup
	logging.Go(func() { v.logState(logCtx) })
	err = v.wait(ctx, hup, http, clients.failed, notify)
	notify(stopBegins)
	v.stopping.Store(true)
	stopLog()
	logging.Wait()

	// If peers are still loading data that only this node has, keep serving until they finish.
	// Until then, clients have no other host to go to.
	node.OfNode(v.node).AwaitSuccessors(serveCtx)

	// Stop the clients first, then the node, and the remaining HTTP listeners last.
	handOver := v.prepareStop(restart.received())
	activated.stop()
	err = cmp.Or(err, clients.stop())
	activated.served.Wait()
	node.OfNode(v.node).InsistOnSaving()
	closed := v.node.Close()
	handOver()
	stopHTTP()
	err = cmp.Or(err, <-http)
	defer v.log.Info("stopped")
	// Explain the failures that mean that data may have been lost.
	switch {
	case err != nil:
		return errors.Join(err, closed)
	case errors.Is(closed, cache.ErrNotPersisted):
		o.Report(stderr, &console.Problem{Saw: closed.Error(), Why: "the files lack the last changes, which are lost unless a peer has them; with appendfsync always, these include no acknowledged write of a database",
			Do: "free disk space in the state directory or repair its disk, and start this service again while its peers are still running"})
		return Reported{closed}
	case errors.Is(closed, cache.ErrNotReplicated):
		o.Report(stderr, &console.Problem{Saw: closed.Error(), Why: "the hand-over did not finish, so data that only this host held is lost",
			Do: "stop one service at a time, and run lateral ready on the others before you stop the next; or raise DrainTimeout to give a peer more time"})
		return Reported{closed}
	case closed != nil:
		return fmt.Errorf("service %s exited: %w", o.Service, closed)
	case v.restarts && ctx.Err() == nil:
		return errRestart
	}
	return nil
}

// open reads the configuration, and opens the HTTP listeners and the node. serveRESP opens the RESP
// listeners later.
func (o *Options) open(queue *logQueue) (v *service, lns httpSockets, err error) {
	v = &service{options: o, logQueue: queue, bounds: sysinfo.MemoryBounds()}
	v.heap = newHeapKeeper(v.bounds)
	if err = v.setLevel(); err != nil {
		return nil, lns, err
	}
	v.log = newLog(o.Log, queue, &v.level, textfmt.JCS)
	queue.onResume(v.logDropped)
	if err := v.enableBusyPoll(); err != nil {
		return nil, lns, err
	}
	if err := v.inherit(); err != nil {
		return nil, lns, err
	}
	// Resolve modifies the options, so keep the originals for reloads.
	v.given = o.clone()
	v.plan, err = o.Resolve()
	if err != nil {
		v.logStart()
		return nil, lns, err
	}
	v.config, v.databases = v.plan.Config, v.plan.Databases
	if err := v.logRedisFlags(); err != nil {
		return nil, lns, err
	}
	v.adoptLimit(v.plan.MaxMemory, v.plan.MemorySource)
	v.warnOfResourceLimits()
	// the plan has chosen the limit; with --maxmemory 0 the node would fall back to this one
	v.config.MaxMemory = nil
	var regions []string
	for _, r := range v.config.Regions {
		regions = append(regions, r.Name)
	}
	v.calls = metrics.NewCalls(regions...)
	v.protectSecrets()
	// Read the credentials and open the listeners before the node, so that a mistake there fails
	// early.
	if err := v.prepareRESP(); err != nil {
		return nil, lns, err
	}
	if v.http, err = o.listenHTTP(v.inherited, v.log); err != nil {
		return nil, lns, err
	}
	opened := v // the error returns below set v to nil
	defer func() {
		if err != nil {
			opened.closeHTTP()
		}
	}()
	v.metricsPort, err = o.listenMetrics(v.inherited)
	if err != nil {
		return nil, lns, err
	}
	if lns.all, err = web.Listen(o.RuntimeDir, o.Service); err != nil {
		return nil, lns, err
	}
	if lns.view, err = web.ListenView(o.RuntimeDir, o.Service); err != nil {
		lns.all.Close()
		return nil, lns, err
	}
	v.node, err = v.openNode(v.plan.MaxMemory)
	if err != nil {
		lns.all.Close()
		lns.view.Close()
		return nil, lns, err
	}
	// Giving the heap keeper the node lets it cause evictions, so wait until the data files have
	// been read.
	go func() {
		<-v.filesRead
		v.heap.node.Store(v.node)
	}()
	v.recordHistory()
	node.OfNode(v.node).ReportAccess(v.access)
	v.reportTLS()
	v.checkPeerPorts()
	return v, lns, nil
}

func (v *service) logStart() {
	v.log.Info("starting", "service", cmp.Or(v.options.Service, DefaultName), "version", lateral.Version, "pid", os.Getpid())
}

// openNode opens the node. It returns once the node has read its data files, or can relay its
// clients' commands to the primary while it reads them.
func (v *service) openNode(maxMemory int64) (*lateral.Node, error) {
	o := v.options
	dir, err := v.stateDir()
	if err != nil {
		return nil, err
	}
	if nodeenv.Persists(v.config) {
		v.log.Info("keeping data on disk", "state_dir", dir)
		v.warnCopiedDump(dir)
		// Ask systemd to keep waiting. The node cannot report progress yet, and a restart would
		// only begin reading the files again.
		_, end := v.notifySystemd(func() serviceCondition { return serviceCondition{unready: "loading the data in " + dir} })
		defer end()
	}
	// The node repeats this check, but only after it has claimed the data directory.
	if _, err := o.CheckDiskTiers(v.plan); err != nil {
		return nil, err
	}
	if err := v.checkJoin(context.Background(), dir); err != nil {
		return nil, err
	}
	if err := v.prepareRedisData(); err != nil {
		return nil, err
	}
	v.filesRead = make(chan struct{})
	filesRead := func() { close(v.filesRead) }
	origin, grant := originOf(v.plan.Files)
	// Use the background context, because the node must still hand over its changes after SIGTERM.
	ctx := membership.WithOrigin(limits.WithHeap(context.Background(), v.heap), origin)
	ctx = witnessadmin.WithOpener(ctx, openSQLWitness)
	if peersDir, err := o.dirForData(); err == nil {
		ctx = node.WithPeersDir(ctx, peersDir)
	}
	ctx = rotation.WithMachine(ctx, func(endpoint string) rotation.Machine { return o.machineFor(endpoint, dir) })
	n, err := lateral.Open(node.WithLinkFirst(ctx, filesRead), lateral.Config{Service: o.Service, Host: o.Host, CCF: v.config, Logger: v.log,
		Now: o.Now, StateDir: dir, MaxMemory: maxMemory})
	// Stop the heap keeper when the node has stopped, or has failed to open.
	go func() {
		if err == nil {
			<-n.Done()
		}
		close(v.heap.stopped)
	}()
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, v.takenPortProblem(err)
	}
	if errors.Is(err, nodeenv.ErrStateDir) {
		return nil, stateDirProblem(err)
	}
	if err == nil && origin == membership.Granted {
		v.consumeGrant(grant)
	}
	return n, diskTierProblem(err)
}

// protectSecrets turns core dumps off if the service will hold secrets in
// memory.
func (v *service) protectSecrets() {
	o := v.options
	if !isAuthenticated(v.config) && !o.HasPassword() && o.HTTPTokenFile+o.HTTPReadTokenFile+o.HTTPKey+o.redis.TLS.KeyFile == "" {
		return
	}
	if err := disableCoreDumps(); err != nil {
		v.log.Warn("core dumps cannot be disabled, and would contain this service's secrets; run it with ulimit -c 0", "error", err)
	}
}

// wait handles reloads until the service must stop. The error is nil unless a listener has failed.
func (v *service) wait(ctx context.Context, hup <-chan os.Signal, http chan error, resp <-chan error, notify func(lifecycleEvent)) error {
	for {
		select {
		case <-ctx.Done():
			v.log.Info("shutting down: waiting for peers to catch up")
			return nil
		case <-v.node.Done():
			return nil // Close returns the reason
		case err := <-http:
			// put a value back, because run receives from this channel again at shutdown
			http <- nil
			return fmt.Errorf("the HTTP API of service %s failed: %w", v.options.Service, err)
		case err := <-resp:
			if _, explained := errors.AsType[*console.Problem](err); explained {
				return err
			}
			return fmt.Errorf("the RESP listener of service %s failed: %w", v.options.Service, err)
		case <-hup:
			notify(reloadBegins)
			v.reload()
			if v.restarts {
				return nil
			}
			v.node.History().Mark("reread its configuration")
			notify(reloadEnds)
		}
	}
}
