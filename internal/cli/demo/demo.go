// SPDX-License-Identifier: Apache-2.0

// Package demo runs two hosts with three caches each on loopback, shows what they do
// (steps.go), and then keeps them busy for the user to try (live.go, traffic.go).
package demo

import (
	"context"
	"errors"
	"runtime"

	"lateral/internal/cli/loopback"
	"lateral/internal/console"
)

type Cmd struct {
	Once bool   `help:"Exit after the last step; exit status 0 only if every step succeeded."`
	Port uint16 `default:"6379" placeholder:"N" help:"The first port to try for Redis clients; each host takes the next free one."`
	Keep bool   `help:"Keep the nodes' files and logs, and print their location."`
	JSON bool   `name:"json" help:"Print JSON; implies --once."`
}

func (*Cmd) Help() string {
	return `Two hosts, oxgw01 and oxgw02, are two loopback addresses of this machine. Each
runs two nodes, a groupware with its session cache and an admindaemon, from the
stock files of Open-Xchange. You see the mesh form, an update that the other
three nodes drop, a session that is read on the other host, a node killed with
kill -9, and its return.

Then the cluster is yours to try: each host has a port for Redis clients, a
dashboard shows light traffic, and Enter kills a host and brings it back.

It needs no privileges, uses loopback only, and ends its nodes whatever happens
to it.

Examples:

  lateral demo
  lateral demo --once`
}

func (c *Cmd) Run(ctx context.Context, s *console.Streams) (err error) {
	runtime.LockOSThread() // the kernel kills child processes when the thread that started them ends
	site, err := loopback.New(c.Keep)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	d := &demo{Site: site, s: s, quiet: c.JSON, report: report{OK: true, Steps: []step{}}}
	if c.Once || c.JSON {
		d.details = true
		return d.once(ctx)
	}
	l, err := newLive(d, int(c.Port))
	if err != nil {
		return err
	}
	d.show(ctx)
	switch {
	case ctx.Err() != nil:
		return nil
	case !d.report.OK:
		d.logs()
		return console.No
	}
	return l.run(ctx)
}

// once shows the steps, and reports whether all have succeeded.
func (d *demo) once(ctx context.Context) error {
	d.show(ctx)
	if d.quiet {
		d.report.Mesh = d.Report(ctx)
		if err := d.s.Out.JSON(d.report); err != nil {
			return err
		}
	}
	if !d.report.OK {
		d.logs()
		return console.No
	}
	d.say("%s\n", d.s.Out.Paint(console.Green, "every step succeeded"))
	return nil
}

// show takes the steps up to the first that fails; the next would fail for the same reason.
func (d *demo) show(ctx context.Context) {
	d.say("Two hosts on loopback, %s and %s, each with a groupware and an admindaemon\n", d.Hosts[0].Name, d.Hosts[1].Name)
	d.say("that run the stock cache.ccf files of Open-Xchange:\n\n")
	if d.details {
		d.say("%s\n", d.Describe())
	}
	for _, take := range []func(context.Context) step{d.form, d.update, d.session, d.kill, d.comeBack} {
		got := take(ctx)
		d.report.Steps = append(d.report.Steps, got)
		d.report.OK = got.OK
		if ctx.Err() == nil {
			d.say("%s %s: %s\n", d.mark(got.OK), got.Step, got.Saw)
		}
		if !got.OK {
			return
		}
	}
}

func (d *demo) mark(ok bool) string {
	if ok {
		return d.s.Out.Paint(console.Green, "✓")
	}
	return d.s.Out.Paint(console.Red, "✗")
}

// logs prints the end of each node's log.
func (d *demo) logs() {
	for _, p := range d.Procs {
		d.s.Err.Printf("%s\n%s\n", d.s.Err.Paint(console.Bold, "log of "+p.Name()), p.Tail())
	}
}
