// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/cluster/netconn"
	"lateral/internal/ops/metrics"

	"golang.org/x/sync/errgroup"

	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/sysinfo"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/topology"
)

// stopGrace is how long clients get at shutdown to finish a request. It is meant for clients that
// open a new connection for each request.
const stopGrace = 250 * time.Millisecond

// A respServer is a handle to the running RESP API.
type respServer struct {
	failed <-chan error
	cancel context.CancelFunc
	done   chan struct{}
}

// stop sends the pending replies and closes all connections. If the API had already failed, it
// returns that error.
func (c *respServer) stop() error {
	c.cancel()
	<-c.done
	select {
	case err := <-c.failed:
		return err
	default:
		return nil
	}
}

// serveRESP opens the RESP listeners and starts serving them in the background.
func (v *service) serveRESP(ctx context.Context) (*respServer, error) {
	ctx, cancel := context.WithCancel(ctx)
	failed := make(chan error, 1)
	c := &respServer{failed: failed, cancel: cancel, done: make(chan struct{})}
	e := v.clients
	if len(e.addresses) == 0 {
		close(c.done)
		return c, nil
	}
	v.warnUndeclaredRegions(v.databases.Mapped)
	v.warnSmallRegions(v.databases.Mapped)
	var api *resp.Server
	names, err := v.listenRESP()
	var failover *clientFailover
	if err == nil {
		failover, err = v.openClientFailover()
	}
	if err == nil {
		api, err = v.openRESP(names, failover.hosts())
	}
	if err != nil {
		v.sockets.release()
		e.close()
		cancel()
		return nil, err
	}
	forClients := slices.Concat(e.lns, v.standbySockets())
	// Add the private socket for lateral's own commands.
	lns := slices.Concat(forClients, v.listenForCommands())
	v.resp.Store(api)
	g, ctx := errgroup.WithContext(ctx)
	e.watchFiles(ctx, g, v.log)
	g.Go(func() error { v.checkClientPaths(ctx); return nil })
	files := v.options.respListeners()
	g.Go(func() error {
		files.followPasswords(ctx, e.passwords, api.SetPasswords, v.log)
		return nil
	})
	// Make the client listeners wait until Redis's data files are imported. The private socket must
	// not wait, because the import connects through it.
	v.holdForRedisData(ctx, g, lns[:len(forClients)])
	g.Go(func() error { return failover.runAround(ctx, func() error { return api.Run(ctx, lns...) }) })
	go func() {
		defer close(c.done)
		if err := g.Wait(); err != nil {
			failed <- err
		}
	}()
	return c, nil
}

// prepareRESP reads the passwords and certificates for Redis clients, so that a bad file is
// reported before the node opens.
func (v *service) prepareRESP() (err error) {
	v.clients, err = v.options.respListeners().open(v.log)
	if err != nil {
		return err
	}
	v.addClusterAddresses()
	v.sockets.closeUnused(v.options, v.clients.addresses)
	return nil
}

// listenRESP opens the listeners for Redis clients. It returns the name of each listener by address
// (resp.Config.Listeners), which is used to pass its connections to the next process on a restart.
// Listeners that serve only TLS are left out, because TLS session keys cannot be passed on.
func (v *service) listenRESP() (names map[string]string, err error) {
	e := v.clients
	names = map[string]string{}
	for _, a := range e.addresses {
		ln, err := v.inherited.listen(a.target, func(string) (net.Listener, error) { return v.sockets.listen(v.options, a) })
		if err != nil {
			return nil, err
		}
		if a.forCluster {
			v.log.Info("serving Cluster clients", "addr", ln.Addr().String(), "tls", e.encrypts(a), "plain", e.isPlain(a) || v.servesBothKinds())
		} else {
			v.log.Info("serving RESP", "addr", ln.Addr().String(), "tls", e.encrypts(a))
			e.warnPlaintext(v.log, "--resp", a)
		}
		if e.isPlain(a) || (a.forCluster && v.servesBothKinds()) {
			names[ln.Addr().String()] = v.options.listenerName(a)
		}
		switch {
		case e.isPlain(a):
		case a.forCluster: // the Cluster addresses follow those of the data ports
			ln = v.secureDiscovery(ln, func() int { return v.resp.Load().FreeSlots() })
		default:
			ln = e.tls.Listener(ln)
		}
		e.lns = append(e.lns, ln)
	}
	return names, nil
}

// standbySockets returns a standby listener for each Unix socket that the service has created for Redis
// clients.
func (v *service) standbySockets() (lns []net.Listener) {
	for _, a := range v.clients.addresses {
		if a.isSocket() && v.clients.isPlain(a) && v.inherited[a.target] == nil {
			lns = append(lns, netconn.Standby(a.target, func() (net.Listener, error) { return v.options.listenAt(a) }))
		}
	}
	return lns
}

func (o *Options) listenAt(a address) (net.Listener, error) {
	if a.isSocket() {
		access, err := o.socketAccess()
		if err != nil {
			return nil, err
		}
		return resp.ListenUnix(a.target, access)
	}
	ln, err := listenTCP(a.network, a.target)
	if err != nil && a.forCluster {
		return nil, listenProblem(a, err, "Cluster clients could not reach this service", a.origin)
	}
	if err != nil {
		return nil, listenProblem(a, err, "Redis clients could not reach this service", "--port")
	}
	return ln, nil
}

func (v *service) openRESP(listeners map[string]string, hosts *topology.Directory) (*resp.Server, error) {
	notify, err := v.notifications()
	if err != nil {
		return nil, err
	}
	o, c := v.options, v.databases.ServerConfig(v.node)
	c.Open, c.Memory = v.openRegion, databases.DirectMemory
	c.ObserveWait, c.SampleRate = v.observeWait, metrics.SampleRate
	c.Service, c.Logger, c.SaveDir = o.Service, v.log, o.saveDir()
	c.BackupDir, err = v.backupDir()
	if err != nil {
		return nil, err
	}
	c.HostSettings, c.RedisFile, c.SystemMemory = v.hostSettings, o.redisFile(), sysinfo.RAM()
	c.Logins, c.Hosts = v.logins(), hosts
	c.ClusterEnabled, c.ClusterPort = o.redis.Get(setting.ClusterEnabled).Text == "yes", int(o.redis.Get(setting.ClusterClientPort).Number)
	c.TLS, c.TLSFiles = v.clients.tls, node.OfNode(v.node).TLSFiles()
	c.Notify = notify
	if !c.Shared.IsPersisted() {
		c.Notified = v.saveNotifications
	}
	c.Limit, c.ClientCeiling, c.StopGrace = memoryLimit{v}, clientCeiling(), stopGrace
	c.Listeners, c.Resumed = listeners, v.resumedClients()
	return resp.New(c)
}

// notificationsFile returns the file that stores the classes of keyspace notifications chosen with
// CONFIG SET. Applications set them once when they start, and expect them to survive a restart of
// the service.
func (v *service) notificationsFile() string {
	return filepath.Join(v.options.RuntimeDir, v.options.Service+".notify")
}

// notifications returns the classes of keyspace notifications with which the service starts. They
// come from the flag, else from the ccf files, else from a CONFIG SET before the restart.
func (v *service) notifications() (string, error) {
	classes := v.options.redis.Get(setting.Notify).Text
	if classes == "" {
		for _, r := range v.config.Regions {
			classes += r.RespNotify
		}
	}
	kept, err := os.ReadFile(v.notificationsFile())
	before := strings.TrimSpace(string(kept))
	switch {
	case errors.Is(err, fs.ErrNotExist), err == nil && before == "":
		return classes, nil
	case err != nil:
		return classes, fmt.Errorf("keyspace notifications of the last start: %w", err)
	case classes == "":
		classes = before
		v.log.Info("keyspace notifications are restored from an earlier CONFIG SET", "classes", classes)
	case !sameNotifications(classes, before):
		v.log.Warn("keyspace notifications differ from an earlier CONFIG SET: the configuration takes precedence", "classes", classes, "before", before)
	}
	return classes, nil
}

func sameNotifications(a, b string) bool {
	first, _ := setting.Classes(a)
	second, _ := setting.Classes(b)
	return first == second
}

// saveNotifications stores the value of notify-keyspace-events that CONFIG SET has chosen, so that
// it survives a restart.
func (v *service) saveNotifications(classes string) {
	path := v.notificationsFile()
	err := os.WriteFile(path+"~", []byte(classes+"\n"), 0o600)
	if err == nil {
		err = os.Rename(path+"~", path)
	}
	if err != nil {
		v.log.Warn("keyspace notifications will be lost when the service restarts; set them with --notify-keyspace-events", "error", err)
	}
}

// warnSmallRegions warns about mapped regions whose MaxObjects is no larger than the JCS default,
// because RESP clients do not expect their keys to be evicted that soon.
func (v *service) warnSmallRegions(m keyspace.Map) {
	const few = 100 // the default of MaxObjects
	seen := map[string]bool{}
	for _, x := range m {
		if seen[x.Region] {
			continue
		}
		seen[x.Region] = true
		settings, _ := v.config.Region(x.Region)
		if most := settings.MaxObjects; most >= 0 && most <= few {
			v.log.Warn("a "+textfmt.NounsFor(x.Region).Region()+" that RESP clients write to has a small key limit, and evicts keys beyond it; set its MaxObjects", "region", x.Region, "MaxObjects", most)
		}
	}
}

// warnUndeclaredRegions warns about mapped regions that no file declares. They are created from
// jcs.default, so a typo would silently put sessions into the wrong region.
func (v *service) warnUndeclaredRegions(m keyspace.Map) {
	for _, x := range m {
		if text := undeclaredRegion(v.config, x.Region); text != "" {
			v.log.Warn(text, "region", x.Region)
		}
	}
}

// undeclaredRegion returns the warning about a mapped region, or "" if it is declared.
func undeclaredRegion(c *ccf.Config, region string) string {
	var names []string
	for _, r := range c.Regions {
		names = append(names, r.Name)
	}
	if slices.Contains(names, region) {
		return ""
	}
	text := "--resp-map: no file declares region " + region + ", which gets default settings"
	if near := ccf.Nearest(region, names); near != "" {
		text += "; did you mean " + near + "?"
	}
	return text
}

// openRegion opens a region for the RESP API.
func (v *service) openRegion(name string) (keyspace.Store, error) {
	s, err := databases.OpenStore(node.OfNode(v.node), name)
	if err != nil {
		return nil, err
	}
	v.calls.Front("resp", name) // create the region's metrics before the first sample
	return s, nil
}

// listenTCP opens a port for clients. It turns Multipath TCP off, which slows down every accept, even for
// clients that do not use it.
func listenTCP(network, address string) (net.Listener, error) {
	var plain net.ListenConfig
	plain.SetMultipathTCP(false)
	return plain.Listen(context.Background(), network, address)
}
