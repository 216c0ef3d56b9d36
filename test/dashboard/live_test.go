// SPDX-License-Identifier: Apache-2.0

//go:build ci

package dashboard

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"lateral/ccf/stock"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/cli/loopback"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
)

// repository is the absolute path of the module's root.
var repository, _ = filepath.Abs("../..")

// maxWait limits a wait for something that must happen.
const maxWait = time.Minute

// A live is a cluster of real Lateral processes on loopback addresses.
type live struct {
	t       *testing.T
	secured bool
	*loopback.Site
}

// newLive starts both stock services on each host and waits until their mesh is complete. The hosts'
// addresses are in 127.<network>.0.0/16 and depend on the process ID, to separate concurrent runs. The
// ports are fixed, so no other package may use the same network number; the scripts of
// internal/app/cli use 78.
func newLive(t *testing.T, network, hosts int, secured bool) *live {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has all of 127.0.0.0/8")
	}
	dir, err := os.MkdirTemp("", "ld")
	if err != nil {
		t.Fatal(err)
	}
	l := &live{t, secured, &loopback.Site{Dir: dir, Cluster: fmt.Sprintf("dash-%d-%d", os.Getpid(), network)}}
	runtime.LockOSThread() // child processes are killed when the thread that started them exits
	t.Cleanup(func() {
		l.Close()
		runtime.UnlockOSThread()
	})
	key := filepath.Join(dir, "cluster.secret")
	if secured {
		if _, err := secret.Create(key, time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	for i := range hosts {
		h := &loopback.Host{Name: fmt.Sprintf("oxgw%02d", i+1), Addr: fmt.Sprintf("127.%d.%d.%d", network, os.Getpid()%256, i+1)}
		h.Dir = filepath.Join(dir, h.Name)
		h.Runtime = h.Dir
		for _, service := range stock.Services {
			if err := l.Write(h, service); err != nil {
				t.Fatal(err)
			}
			if secured {
				protect(t, filepath.Join(h.Dir, service), key)
			}
			l.Procs = append(l.Procs, &loopback.Proc{Host: h, Service: service})
		}
		l.Hosts = append(l.Hosts, h)
	}
	for _, p := range l.Procs {
		l.start(p)
	}
	if _, ok := loopback.PollUntil(t.Context(), maxWait, 200*time.Millisecond, func() bool { return l.Report(t.Context()).Complete }); !ok {
		for _, p := range l.Procs {
			t.Logf("%s: %s", p.Name(), p.Tail())
		}
		t.Fatal(l.Report(t.Context()).Summary())
	}
	return l
}

// protect sets ClusterSecretFile to the path key for every endpoint in a service's ccf files.
func protect(t *testing.T, dir, key string) {
	for _, f := range ccffiles.In(dir) {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		text := listenerHost.ReplaceAllString(string(b), "${0}\n${1}ClusterSecretFile="+key)
		if err := os.WriteFile(f, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// start starts a service. The lateral command that it runs is this test binary.
func (l *live) start(p *loopback.Proc) {
	l.t.Helper()
	p.Program, p.Args = "lateral", l.httpFlags(p)
	if err := p.Start(); err != nil {
		l.t.Fatal(err)
	}
}

// put writes a value through a service, and fails the test on an error.
func (l *live) put(p *loopback.Proc, region, key string, v cache.Value) {
	l.t.Helper()
	if _, err := p.Do(l.t.Context(), cache.Command{Op: cache.Put, Region: region, Key: key, Value: v}); err != nil {
		l.t.Fatal(err)
	}
}

// A door serves a dashboard on a loopback TCP port. It can be shut and reopened at the same address to
// simulate a lost connection.
type door struct {
	t    *testing.T
	h    http.Handler
	addr string
	s    *http.Server
}

func newDoor(t *testing.T, h http.Handler) *door {
	t.Helper()
	d := &door{t: t, h: h, addr: "127.0.0.1:0"}
	d.open()
	t.Cleanup(d.shut)
	return d
}

func (d *door) open() {
	d.t.Helper()
	var ln net.Listener
	// The port may still be held by a connection that is ending.
	if _, ok := loopback.PollUntil(d.t.Context(), maxWait, 10*time.Millisecond, func() (ok bool) {
		var err error
		ln, err = net.Listen("tcp", d.addr)
		return err == nil
	}); !ok {
		d.t.Fatalf("cannot listen on %s", d.addr)
	}
	d.addr = ln.Addr().String()
	d.s = &http.Server{Handler: d.h, ErrorLog: slog.NewLogLogger(slog.NewTextHandler(io.Discard, nil), slog.LevelDebug)}
	go d.s.Serve(ln)
}

func (d *door) shut() { d.s.Close() }

func (d *door) url() string { return "http://" + d.addr + "/" }

// kill sends SIGKILL to the service with the given name.
func (l *live) kill(name string) {
	l.t.Helper()
	for _, p := range l.Procs {
		if p.Name() == name {
			p.Kill()
			return
		}
	}
	l.t.Fatal("there is no " + name)
}

// showcase serves the first service's dashboard read-only, as the demo does.
func (l *live) showcase() *door {
	return newDoor(l.t, web.Showcase(l.Procs[0].Socket(), slog.New(slog.NewTextHandler(io.Discard, nil))))
}

// The demo's dashboard serves its pages and keys, but refuses actions and the rest of the HTTP API.
func TestDemoDashboard(t *testing.T) {
	l := newLive(t, 179, 1, true)
	d := l.showcase()
	for path, want := range map[string]int{"/": 200, "/dashboard/": 200, "/dashboard/keys?region=User": 200, "/v1/status": 403, "/dashboard/act": 403} {
		method := http.MethodGet
		if strings.HasSuffix(path, "act") {
			method = http.MethodPost
		}
		req, err := http.NewRequestWithContext(t.Context(), method, "http://"+d.addr+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("%s %s: %s, want %d", method, path, res.Status, want)
		}
	}
	http.DefaultClient.CloseIdleConnections()
}
