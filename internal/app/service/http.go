// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"log/slog"
	"net"
	"sync"

	"golang.org/x/sync/errgroup"

	"lateral/internal/app/node"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// readJava describes a value that Java has serialized.
func readJava(v cache.Value) web.Reading {
	text, ok := jcs.Text(v)
	return web.Reading{Type: jcs.TypeOf(v), Text: text, OK: ok}
}

// listenHTTP opens the TCP listeners of the HTTP API.
func (o *Options) listenHTTP(from inheritedListeners, log *slog.Logger) (*listeners, error) {
	e, err := o.httpListeners().open(log)
	if err != nil {
		return nil, err
	}
	for _, a := range e.addresses {
		ln, err := from.listen(a.target, func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) })
		if err != nil {
			e.close()
			return nil, listenProblem(a, err, "the HTTP API would be unreachable", "--http")
		}
		e.lns = append(e.lns, ln)
	}
	return e, nil
}

func (v *service) closeHTTP() {
	v.http.close()
	if v.metricsPort != nil {
		v.metricsPort.Close()
	}
}

// access reports which credentials the service's client ports require.
func (v *service) access() (a cache.ClientAccess) {
	a.BlockedPeers = v.peerPorts.Blocked()
	if server := v.resp.Load(); server != nil {
		a.Password, a.FailoverObstacle = server.HasPassword(), v.failoverObstacle()
		a.PathFailures = v.paths.Failures()
		source := server.ImportSource()
		a.ImportSource, a.ImportFailure, a.ImportRefusal = source.Source, source.Failure, source.Refusal
	}
	return a
}

// activatedHTTP controls the HTTP listeners that systemd has passed. They are stopped before the
// node, so that new connections wait for the next process instead of getting an error.
type activatedHTTP struct {
	ctx    context.Context
	stop   context.CancelFunc
	served sync.WaitGroup
}

func (v *service) newActivatedHTTP(ctx context.Context) *activatedHTTP {
	a := &activatedHTTP{}
	a.ctx, a.stop = context.WithCancel(ctx)
	for _, addr := range v.options.HTTP {
		if v.inherited[addr] != nil {
			a.served.Add(1)
		}
	}
	return a
}

// serveHTTP serves the HTTP API on the Unix sockets and the TCP listeners until ctx ends.
func (v *service) serveHTTP(ctx context.Context, lns httpSockets, activated *activatedHTTP) error {
	f := v.api()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return f.Serve(ctx, lns.all, v.log) })
	g.Go(func() error { return f.ServeView(ctx, lns.view, v.log) })
	o := v.options
	standbyAll := netconn.Standby(lns.all.Addr().String(), func() (net.Listener, error) { return web.Listen(o.RuntimeDir, o.Service) })
	standbyView := netconn.Standby(lns.view.Addr().String(), func() (net.Listener, error) { return web.ListenView(o.RuntimeDir, o.Service) })
	g.Go(func() error { return f.Serve(ctx, standbyAll, v.log) })
	g.Go(func() error { return f.ServeView(ctx, standbyView, v.log) })
	if ln := v.metricsPort; ln != nil {
		v.log.Info("serving metrics and probes", "addr", ln.Addr().String())
		g.Go(func() error { return f.ServeMetrics(ctx, ln, v.log) })
	}
	e := v.http
	e.watchFiles(ctx, g, v.log)
	password := &redisPassword{service: v}
	for i, ln := range e.lns {
		in := web.Entrance{Door: e.auth, Password: password}
		if e.encrypts(e.addresses[i]) {
			in.TLS, in.Handshakes = e.tls.FollowingConfig(), e.tls
		}
		v.log.Info("serving HTTP", "addr", ln.Addr().String(), "tls", in.TLS != nil, "token", e.auth != nil)
		e.warnPlaintext(v.log, "--http", e.addresses[i])
		g.Go(func() error {
			if v.inherited[v.options.HTTP[i]] == nil {
				return f.ServeTCP(ctx, ln, in, v.log)
			}
			// A listener from systemd has its own context, so that it can be stopped earlier.
			defer activated.served.Done()
			return f.ServeTCP(activated.ctx, ln, in, v.log)
		})
	}
	context.AfterFunc(ctx, activated.stop) // stop the listeners from systemd too if another listener fails
	return g.Wait()
}

// api returns the HTTP API of the service.
func (v *service) api() *web.Front {
	return &web.Front{Profiles: profiles(), Do: v.recordHTTP(v.calls.Do("http", v.node.Do)), Status: v.node.Status, Attributes: v.node.Attributes, Verify: v.node.Verify,
		Survey: node.OfNode(v.node).Survey, Explain: v.node.Explain, AskJava: v.node.AskJava, Read: readJava, Metrics: v.metrics(), Reasons: v.unreadyReasons, Probe: func() { v.probe() }, Members: v.node, Hosts: v.node, Failover: v.node.Failover, Recover: v.node.Recover, Acknowledge: v.node.Acknowledge, Level: loggedLevel{&v.level, v.log},
		Resolve: v.resolve, JavaRemovals: node.OfNode(v.node).JavaRemovals, Secrets: secrets{v}, Dashboard: v.dashboard()}
}
