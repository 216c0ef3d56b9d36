// SPDX-License-Identifier: Apache-2.0

// Package cli is the command line of lateral: a file for each command, with its
// help and examples, or for several commands on one topic. Commands ask running
// services by their sockets (internal/inspect) and print with internal/console.
//
// The exit status of a command is 0 for yes, 1 for no (a mesh is incomplete, a
// key is missing, there are warnings), and 2 if it could not be carried out.
package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"lateral/internal/cli/bench"
	"lateral/internal/cli/demo"
	"lateral/internal/cli/doctor"
	"lateral/internal/console"
)

// commands is the command line. The order is that of the help.
type commands struct {
	Init   initCmd    `cmd:"" help:"Write a cache.ccf to start with."`
	Run    runCmd     `cmd:"" help:"Run one service in the foreground."`
	Mesh   meshCmd    `cmd:"" help:"Show every link of every service on this host, and what is missing."`
	Ready  readyCmd   `cmd:"" help:"Tell whether the services of this host may be given work."`
	Verify verifyCmd  `cmd:"" help:"Compare the replicas of regions on all members."`
	Why    whyCmd     `cmd:"" help:"Tell what every member knows of a key, and why."`
	Stats  statsCmd   `cmd:"" help:"Show regions and endpoints: sizes, hits, lag."`
	Top    topCmd     `cmd:"" help:"Show regions and links as they are, again and again."`
	Get    getCmd     `cmd:"" help:"Print the value of a key."`
	Touch  touchCmd   `cmd:"" help:"Note an access to a key, which keeps it from idling out."`
	Take   takeCmd    `cmd:"" help:"Print the value of a key and remove it, for one caller only."`
	Put    putCmd     `cmd:"" help:"Store a value."`
	Rm     rmCmd      `cmd:"" help:"Remove a key, a prefix or a group."`
	Keys   keysCmd    `cmd:"" help:"List the keys of a region."`
	Clear  clearCmd   `cmd:"" help:"Remove everything from a region."`
	Forget forgetCmd  `cmd:"" help:"List members of whom nothing is heard, or have one forgotten."`
	Config configCmd  `cmd:"" help:"Check, show and explain cache.ccf files."`
	Ports  portsCmd   `cmd:"" help:"List the ports that files ask for, for firewalls."`
	Doctor doctor.Cmd `cmd:"" help:"Check this host: interfaces, routes, multicast, ports, name, files."`
	Keygen keygenCmd  `cmd:"" help:"Make a cluster secret, or replace one step by step."`
	Demo   demo.Cmd   `cmd:"" help:"Run two hosts with three caches each on loopback and show what they do."`

	Bench bench.Cmd `cmd:"" help:"Measure a cluster: throughput, propagation, recovery, what a failure loses."`

	Loglevel loglevelCmd `cmd:"" help:"Show or change how much running services log."`

	Completion completionCmd `cmd:"" help:"Print what makes a shell complete commands, flags and names."`
	Complete   completeCmd   `cmd:"" hidden:"" help:"Answer such a shell."`
	Man        manCmd        `cmd:"" help:"Print the manual page."`
	Version    versionCmd    `cmd:"" help:"Print the version."`
}

// newParser returns the parser of the command line, from which help, manual
// page and completion are made, too.
func newParser(cli *commands) *kong.Kong {
	return kong.Must(cli, kong.Name("lateral"), kong.UsageOnError(), kong.ConfigureHelp(kong.HelpOptions{Compact: true, WrapUpperBound: 100}),
		kong.Description("A clustered cache that assembles itself. Services find each other by multicast, connect over TCP and keep their regions coherent, as their cache.ccf says.\n\nTry it: lateral demo"))
}

// Main carries out the command line of this process and returns its exit
// status. now is the clock of lateral run; nil is that of the machine.
func Main(now func() time.Time) int {
	var cli commands
	cli.Run.Now = now
	s := console.Streams{In: os.Stdin, Out: console.NewScreen(os.Stdout), Err: console.NewScreen(os.Stderr)}
	kctx, err := newParser(&cli).Parse(normalize(os.Args[1:]))
	if err != nil {
		s.Err.Problem(usage(err))
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	kctx.BindTo(ctx, (*context.Context)(nil))
	kctx.Bind(&s, kctx.Model)
	err = kctx.Run()
	stop()
	return s.Finish(err)
}
