// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/app/web"
)

// dashboardAddr is the address of the dashboard. If it is taken, another port is used.
const dashboardAddr = "127.0.0.1:57480"

// serveDashboard serves the dashboard on a loopback port. It shows one of the first two nodes, and
// changes to the other only when that node is down, because an open page keeps its stream of events and
// would mix the two. No token is needed, because the dashboard shows only what every
// local user can read from the Redis ports.
func serveDashboard(nodes []*loopback.Proc) (url string, stop func(), err error) {
	ln, err := net.Listen("tcp", dashboardAddr)
	if err != nil {
		ln, err = net.Listen("tcp", "127.0.0.1:0")
	}
	if err != nil {
		return "", nil, err
	}
	log := slog.New(slog.DiscardHandler)
	showcases := []http.Handler{web.Showcase(nodes[0].Socket(), log), web.Showcase(nodes[1].Socket(), log)}
	var shown atomic.Int32
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i := shown.Load()
		if conn, err := net.Dial("unix", nodes[i].Socket()); err == nil {
			conn.Close()
		} else {
			i = 1 - i
			shown.Store(i)
		}
		showcases[i].ServeHTTP(w, r)
	})
	s := &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.Serve(ln)
	}()
	return "http://" + ln.Addr().String() + "/", func() { s.Close(); <-ended }, nil
}

// showShop serves the dashboard, and runs a simulated shop client against each Redis port, until
// stop is called. Any functions passed as the last arguments run as additional clients.
func showShop(ctx context.Context, nodes []*loopback.Proc, ports []int, more ...func(context.Context)) (url string, stop func(), err error) {
	url, stopDashboard, err := serveDashboard(nodes)
	if err != nil {
		return "", nil, err
	}
	var clients sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	for _, port := range ports {
		clients.Go(func() { runShop(ctx, redisAddr(port)) })
	}
	for _, client := range more {
		clients.Go(func() { client(ctx) })
	}
	return url, func() {
		cancel()
		clients.Wait()
		stopDashboard()
	}, nil
}
