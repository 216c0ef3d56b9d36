// SPDX-License-Identifier: Apache-2.0

// Package demo runs two hosts with three caches each on loopback and shows what
// they do.
package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"strings"
	"time"

	"lateral/internal/cli/loopback"
	"lateral/internal/console"
	"lateral/internal/inspect"
	"lateral/web"
)

type Cmd struct {
	Once bool `help:"Exit after the last step; exit status 0 only if every step succeeded."`
	Keep bool `help:"Keep the services' files and logs, and print their location."`
	JSON bool `name:"json" help:"Print JSON; implies --once."`
}

func (*Cmd) Help() string {
	return `Two hosts, oxgw01 and oxgw02, are two loopback addresses of this machine. Each
runs a groupware with its session cache and an admindaemon, as processes of
their own, from the stock files of Open-Xchange. You see the mesh form, an
update that the other three services drop, a session that is read on the other
host, a service killed with kill -9, and its return.

It needs no privileges, multicasts on loopback only, and ends its processes
whatever happens to it.

Examples:

  lateral demo
  lateral demo --once`
}

func (c *Cmd) Run(ctx context.Context, s *console.Streams) (err error) {
	runtime.LockOSThread() // the kernel kills child processes when the thread that started them ends
	st, err := loopback.New(c.Keep)
	if err != nil {
		return err
	}
	d := &demo{Site: st, s: s, quiet: c.JSON, report: report{OK: true, Steps: []step{}}}
	defer func() { err = errors.Join(err, st.Close()) }()
	d.say("%s\n\n", st.Describe())
	if !c.Once && !c.JSON {
		url, stop, err := d.dashboard()
		if err != nil {
			return err
		}
		defer stop()
		d.url = url
		d.say("Dashboard: %s\n\n", url)
	}
	for _, show := range []func(context.Context) step{d.form, d.update, d.session, d.kill, d.comeBack} {
		got := show(ctx)
		d.report.Steps = append(d.report.Steps, got)
		d.printStep(got)
		if !got.OK {
			d.report.OK = false
			d.logs()
			break // the next steps would fail for the same reason
		}
	}
	if c.JSON {
		d.report.Mesh = d.Report(ctx)
		if err := s.Out.JSON(d.report); err != nil {
			return err
		}
	}
	if !d.report.OK {
		return console.No
	}
	d.say("%s\n", d.s.Out.Paint(console.Green, "every step succeeded"))
	if !c.Once && !c.JSON {
		d.watch(ctx)
	}
	return nil
}

// printStep prints the outcome of a step.
func (d *demo) printStep(s step) {
	mark := d.s.Out.Paint(console.Green, "✓")
	if !s.OK {
		mark = d.s.Out.Paint(console.Red, "✗")
	}
	d.say("%s %s: %s\n\n", mark, s.Step, s.Saw)
}

// logs prints the end of each service's log.
func (d *demo) logs() {
	for _, p := range d.Procs {
		d.s.Err.Printf("%s\n%s\n", d.s.Err.Paint(console.Bold, "log of "+p.Name()), p.Tail())
	}
}

// watch shows the mesh until the user ends the demo.
func (d *demo) watch(ctx context.Context) {
	var how strings.Builder
	how.WriteString("\nThe services keep running; Ctrl-C stops them. Query them from another terminal:\n\n")
	for _, h := range d.Hosts {
		fmt.Fprintf(&how, "  lateral mesh --runtime-dir %s\n", h.Runtime)
	}
	fmt.Fprintf(&how, "\nDashboard: %s\n", d.url)
	d.say("%s\n", how.String())
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	p := &console.Progress{Screen: d.s.Out}
	for first := true; ; first = false {
		r := d.Report(ctx)
		switch {
		case ctx.Err() != nil:
			d.say("ending the services\n")
			return
		case !d.s.Out.Terminal:
			p.Say(r.Summary())
		case !first: // the first time the previous output stays readable
			page := *d.s.Out
			var b bytes.Buffer
			page.Writer = &b
			inspect.Print(&page, r)
			d.say("\x1b[H\x1b[2J%s%s", b.String(), how.String())
		}
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

// dashboardAddr is the address of the dashboard. If it is taken, another port
// is used.
const dashboardAddr = "127.0.0.1:57480"

// dashboard serves the dashboard of the first service, which the demo never
// kills, to browsers of this machine.
func (d *demo) dashboard() (url string, stop func(), err error) {
	ln, err := net.Listen("tcp", dashboardAddr)
	if err != nil {
		ln, err = net.Listen("tcp", "127.0.0.1:0")
	}
	if err != nil {
		return "", nil, err
	}
	log := slog.New(slog.NewTextHandler(io.Discard, nil))
	s := &http.Server{Handler: web.Showcase(d.Procs[0].Socket(), log), ReadHeaderTimeout: 5 * time.Second, ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug)}
	ended := make(chan struct{})
	go func() { defer close(ended); s.Serve(ln) }()
	return "http://" + ln.Addr().String() + "/", func() { s.Close(); <-ended }, nil
}
