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

// A command has no subcommands. Its fields hold its flags and arguments when Run is called.
type command interface {
	Run(context.Context, *console.Streams) error
}

// commands is the command line. The order is that of the help.
type commands struct {
	Init   initCmd   `cmd:"" help:"Write a cache.ccf to start with."`
	Run    runCmd    `cmd:"" help:"Run one service in the foreground."`
	Mesh   meshCmd   `cmd:"" help:"Show every link of every service on this host, and what is missing."`
	Ready  readyCmd  `cmd:"" help:"Check whether local services are ready for traffic."`
	Verify verifyCmd `cmd:"" help:"Compare the replicas of regions on all nodes."`
	Why    whyCmd    `cmd:"" help:"Explain the state of a key on every node."`
	Stats  statsCmd  `cmd:"" help:"Show regions and endpoints: sizes, hits, lag."`
	Top    topCmd    `cmd:"" help:"Show regions and links, refreshed continuously."`

	Dashboard dashboardCmd `cmd:"" help:"Serve the dashboard on a loopback port, and print its address."`

	Get    getCmd     `cmd:"" help:"Print the value of a key."`
	Touch  touchCmd   `cmd:"" help:"Reset the idle time of a key."`
	Take   takeCmd    `cmd:"" help:"Print the value of a key and remove it, for one caller only."`
	Put    putCmd     `cmd:"" help:"Store a value."`
	Rm     rmCmd      `cmd:"" help:"Remove a key, a prefix or a group."`
	Keys   keysCmd    `cmd:"" help:"List the keys of a region."`
	Clear  clearCmd   `cmd:"" help:"Remove everything from a region."`
	Forget forgetCmd  `cmd:"" help:"List unreachable peers, or remove one from the cluster."`
	Config configCmd  `cmd:"" help:"Check, show and explain cache.ccf files."`
	Ports  portsCmd   `cmd:"" help:"List the configured ports, for firewalls."`
	Doctor doctor.Cmd `cmd:"" help:"Check this host: interfaces, routes, multicast, ports, name, files."`
	Keygen keygenCmd  `cmd:"" help:"Create or rotate a cluster secret."`
	Demo   demo.Cmd   `cmd:"" help:"Run a cluster of two hosts on loopback, to watch and to try."`

	Backup backupCmd `cmd:"" help:"Write the Redis databases to an RDB file."`
	Import importCmd `cmd:"" help:"Load an RDB file, or copy and follow a running Redis."`

	Recover recoverCmd `cmd:"" help:"Let an exact region go on after the loss of its majority."`

	Bench bench.Cmd `cmd:"" help:"Measure a cluster: throughput, propagation, recovery, what a failure loses."`

	Loglevel loglevelCmd `cmd:"" help:"Show or change the log level of running services."`

	Completion completionCmd `cmd:"" help:"Print a shell completion script."`
	Complete   completeCmd   `cmd:"" hidden:"" help:"Print completions for the completion script."`
	Man        manCmd        `cmd:"" help:"Print the manual page."`
	Version    versionCmd    `cmd:"" help:"Print the version."`
}

// newParser returns the parser of the command line, from which help, manual
// page and completion are made, too.
func newParser(cli *commands) *kong.Kong {
	return kong.Must(cli, kong.Name("lateral"), kong.ConfigureHelp(kong.HelpOptions{Compact: true, WrapUpperBound: 100}),
		kong.Description("A clustered cache that assembles itself. Services find each other by multicast, connect over TCP and keep their regions coherent, as their cache.ccf says.\n\nTry it: lateral demo"))
}

// Main carries out the command line of this process and returns its exit
// status. now is the clock of lateral run; nil is that of the machine.
func Main(now func() time.Time) int {
	var cli commands
	cli.Run.Now = now
	s := console.Streams{In: os.Stdin, Out: console.NewScreen(os.Stdout), Err: console.NewScreen(os.Stderr)}
	line, err := parse(newParser(&cli), normalize(os.Args[1:]))
	if err != nil {
		s.Err.Problem(usage(line, err))
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err = line.Selected().Target.Addr().Interface().(command).Run(ctx, &s)
	stop()
	return s.Finish(err)
}
