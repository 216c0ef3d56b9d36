// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/ops/inspect"
)

// serveDashboards serves an empty dashboard on a Unix socket for each service, and returns the directory of the
// sockets.
func serveDashboards(t *testing.T, services ...string) (dir string) {
	dir, err := os.MkdirTemp(loopback.ShortTemp(), "d")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	for _, name := range services {
		all, err := web.Listen(dir, name)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { all.Close() })
		view, err := web.ListenView(dir, name)
		if err != nil {
			t.Fatal(err)
		}
		front := &web.Front{Dashboard: &web.Dashboard{}}
		serving.Go(func() { front.ServeView(t.Context(), view, slog.New(slog.DiscardHandler)) })
	}
	return dir
}

// lateral dashboard prints a URL for the default service. The access token in the URL is accepted, and a wrong token
// gets a 401.
func TestDashboardCommand(t *testing.T) {
	c := dashboardCmd{Port: new(uint16), Locator: inspect.Locator{RuntimeDir: serveDashboards(t, "admin", "lateral")}}
	printed, ended := make(chan string, 16), make(chan error, 1)
	out := &console.Screen{Writer: writer(func(p []byte) { printed <- string(p) })}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	go func() { ended <- c.Run(ctx, &console.Streams{Out: out}) }()
	text := ""
	for !strings.Contains(text, "ssh -N -L") {
		select {
		case more := <-printed:
			text += more
		case err := <-ended:
			t.Fatal(err)
		}
	}
	m := regexp.MustCompile(`(?s)^Dashboard of lateral, read-only.* http://(127\.0\.0\.1:\d+)/#token=(\w{26})\n.*--service: admin\n`).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("output = %s, want a dashboard URL with a token", text)
	}
	for token, want := range map[string]int{m[2]: http.StatusOK, "guessed": http.StatusUnauthorized} {
		r, _ := http.NewRequestWithContext(ctx, "GET", "http://"+m[1]+"/dashboard/clients", nil)
		r.Header.Set("Authorization", "Bearer "+token)
		res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("token %s: status %s, want %d", token, res.Status, want)
		}
	}
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// The dashboard fails if the requested port is taken, because an SSH tunnel may depend on that port. It also fails for
// an unknown service.
func TestDashboardRefusals(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := uint16(taken.Addr().(*net.TCPAddr).Port)
	c := dashboardCmd{Port: &port, Locator: inspect.Locator{RuntimeDir: serveDashboards(t, "web")}}
	var problem *console.Problem
	if err := c.Run(t.Context(), &console.Streams{}); !errors.As(err, &problem) || !strings.Contains(problem.Do, "--port") {
		t.Errorf("a port that is taken: %v, want advice about --port", err)
	}
	c.Service = "other"
	if err := c.Run(t.Context(), &console.Streams{}); !errors.Is(err, inspect.ErrNoService) {
		t.Errorf("a service that does not run: %v, want ErrNoService", err)
	}
}
