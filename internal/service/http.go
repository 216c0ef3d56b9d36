// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"net"

	"golang.org/x/sync/errgroup"

	"lateral/cache"
	"lateral/internal/console"
	"lateral/internal/jcs"
	"lateral/web"
)

// readJava describes a value that Java has serialized.
func readJava(v cache.Value) web.Reading {
	text, ok := jcs.Text(v)
	return web.Reading{Type: jcs.TypeOf(v), Text: text, OK: ok}
}

// listenHTTP opens the TCP listeners of the HTTP API.
func (o *Options) listenHTTP() (*listeners, error) {
	e, err := openListeners("--http", o.HTTP, o.HTTPTokenFile, o.HTTPReadTokenFile, o.HTTPCert, o.HTTPKey)
	if err != nil {
		return nil, err
	}
	for _, addr := range o.HTTP {
		ln, err := net.Listen("tcp", addr)
		if err != nil {
			e.close()
			return nil, &console.Problem{Saw: "--http " + addr + ": " + err.Error(), Why: "the HTTP API would be unreachable", Do: "give --http HOST:PORT, an address of this host whose port no other process has", Err: err}
		}
		e.lns = append(e.lns, ln)
	}
	return e, nil
}

// serveHTTP serves the HTTP API on the sockets and by TCP until ctx ends.
func (v *service) serveHTTP(ctx context.Context, lns sockets) error {
	f := v.api()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return f.Serve(ctx, lns.all, v.log) })
	g.Go(func() error { return f.ServeView(ctx, lns.view, v.log) })
	e := v.http
	e.watchFiles(ctx, g, v.log)
	in := web.Entrance{Door: e.auth}
	if e.cert != nil {
		in.TLS = e.cert.Config("http/1.1")
	}
	for i, ln := range e.lns {
		v.log.Info("serving HTTP", "addr", ln.Addr().String(), "tls", e.cert != nil, "token", e.auth != nil)
		e.warnPlaintext(v.log, "--http", v.options.HTTP[i])
		g.Go(func() error { return f.ServeTCP(ctx, ln, in, v.log) })
	}
	return g.Wait()
}

// api is the HTTP API of the service.
func (v *service) api() *web.Front {
	return &web.Front{Do: v.recordHTTP(v.calls.Do("http", v.node.Do)), Status: v.node.Status, Attributes: v.node.Attributes, Verify: v.node.Verify,
		Survey: v.node.Survey, Explain: v.node.Explain, AskJava: v.node.AskJava, Read: readJava, Metrics: v.metrics(), Reasons: v.reasons, Members: v.node, Recover: v.node.Recover, Level: loggedLevel{&v.level, v.log},
		Dashboard: newDashboard(v.node, v.options.Service, v.options.RuntimeDir)}
}
