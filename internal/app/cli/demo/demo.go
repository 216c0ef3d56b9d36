// SPDX-License-Identifier: Apache-2.0

// Package demo implements lateral demo. It runs two hosts on loopback, takes them through a series
// of steps, and then keeps them under light load for the user to try out.
//
// There are two scenarios: Open-Xchange's JCS cluster (groupware.go, groupware_live.go), and two
// hosts that act as one Redis server (redis_pair.go, redis_pair_live.go).
package demo

import (
	"context"
	"errors"
	"fmt"
	"runtime"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/app/console"
	"lateral/internal/base/textfmt"
)

// Cmd is the command lateral demo. Its fields are the flags.
type Cmd struct {
	Redis bool   `help:"Show two hosts that are one Redis, with a host to kill and a cable to pull."`
	Once  bool   `help:"Exit after the last step; exit status 0 only if every step succeeded."`
	Port  uint16 `default:"6379" placeholder:"N" help:"The first port to try for Redis clients; each host takes the next free one."`
	Keep  bool   `help:"Keep the nodes' files and logs, and print their location."`
	JSON  bool   `name:"json" help:"Print JSON; implies --once."`
}

func (*Cmd) Help() string {
	return `With --redis, two hosts, web1 and web2, are one Redis, as lateral invite and
lateral join make it: encrypted, and kept on disk. Each has a port for your
Redis client, and a dashboard shows the traffic of a small shop. You can kill
the primary or pull the cable between the hosts, and watch both recover.

Without it, the hosts oxgw01 and oxgw02 each run two nodes, a groupware with its
session cache and an admindaemon, from the stock files of Open-Xchange. You see
the mesh form, an update that the other three nodes drop, a session that is read
on the other host, a node killed with kill -9, and its return. Then there are
Redis ports and a dashboard too, and Enter kills a host and brings it back.

It needs no privileges, uses loopback only, and ends its nodes whatever happens
to it.

Examples:

  lateral demo --redis
  lateral demo
  lateral demo --once`
}

func (c *Cmd) Run(ctx context.Context, s *console.Streams) (err error) {
	// The kernel kills the child processes when the thread that started them exits, so stay on this
	// thread.
	runtime.LockOSThread()
	site, err := c.newSite()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, site.Close()) }()
	d := &demo{Site: site, s: s, quiet: c.JSON, report: report{OK: true, Steps: []step{}}}
	d.once = c.Once || c.JSON
	prepare := d.prepareGroupware
	if c.Redis {
		prepare = d.preparePair
	}
	show, err := prepare(int(c.Port))
	if err != nil {
		return err
	}
	d.runSteps(ctx, show.steps)
	if show.live == nil {
		return d.finish(ctx)
	}
	// Start the interactive part only if all steps have succeeded.
	switch {
	case ctx.Err() != nil:
		return nil
	case !d.report.OK:
		d.printLogs()
		return console.No
	}
	return show.live(ctx)
}

// firstPeerPort is the first port tried for peer links. It is below the ephemeral port range, so
// that an outgoing connection cannot take the port of a killed node.
const firstPeerPort = 17462

func (c *Cmd) newSite() (*loopback.Site, error) {
	if !c.Redis {
		return loopback.New(c.Keep)
	}
	ports := freePorts(firstPeerPort, 1)
	if len(ports) == 0 {
		return nil, &console.Problem{Saw: fmt.Sprintf("no free port for peers from %d on", firstPeerPort), Do: "ss -tlnp shows which processes use them"}
	}
	return loopback.NewPair(c.Keep, ports[0])
}

// A scenario is the script of a demo.
type scenario struct {
	steps []func(context.Context) step
	live  func(context.Context) error // interactive part after the steps; nil with --once
}

// finish prints the overall result, and returns console.No if a step has failed.
func (d *demo) finish(ctx context.Context) error {
	if d.quiet {
		d.report.Mesh = d.Report(ctx)
		if err := d.s.Out.JSON(d.report); err != nil {
			return err
		}
	}
	if !d.report.OK {
		d.printLogs()
		return console.No
	}
	d.say("%s\n", d.s.Out.Paint(console.Green, "every step succeeded"))
	return nil
}

// runSteps runs the steps in order. It stops at the first failure, because the following steps
// would fail for the same reason.
func (d *demo) runSteps(ctx context.Context, steps []func(context.Context) step) {
	for _, take := range steps {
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

// printLogs prints the end of each node's log.
func (d *demo) printLogs() {
	for _, p := range d.Procs {
		d.s.Err.Printf("%s\n%s\n", d.s.Err.Paint(console.Bold, "log of "+p.Name()), p.Tail())
	}
}

// printThingsToTry prints example commands and the dashboard's URL.
func (d *demo) printThingsToTry(ports []int, command, url string) {
	d.say("\nThe cluster keeps running, with light traffic, until Ctrl-C. Try it from another terminal:\n\n")
	commands := [][2]string{
		{fmt.Sprintf("redis-cli -p %d SET greeting hello", ports[0]), "on " + d.Hosts[0].Name},
		{fmt.Sprintf("redis-cli -p %d GET greeting", ports[1]), "on " + d.Hosts[1].Name},
	}
	for _, c := range commands {
		d.say("  %-40s%s\n", c[0], d.s.Out.Paint(console.Faint, "# "+c[1]))
	}
	d.say("  %s %s --runtime-dir %s\n", ownProgram(), command, textfmt.ShellQuote(d.Hosts[0].Runtime))
	d.say("\nDashboard: %s\n\n", d.s.Out.Paint(console.Bold, url))
}
