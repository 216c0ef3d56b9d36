// SPDX-License-Identifier: Apache-2.0

// Package cli implements the lateral command line. Each file holds one command, or a few related
// commands, with the help text and examples. A command is a struct whose exported fields the kong
// parser turns into flags and arguments. Commands query running services over their unix sockets
// (internal/ops/inspect), and print with internal/app/console.
//
// The exit status is 0 for success, 1 for a negative result (a mesh is incomplete, a key is
// missing, there are warnings), and 2 if the command could not be carried out.
//
// Suggested reading order:
//
//   - cli.go: the list of commands, and Main.
//   - status.go: a typical command that queries the local services.
//   - runflags.go: how lateral run accepts redis-server flags and environment variables.
//   - member.go: the cluster files of a host, which invite, join and leave edit.
//   - member_change.go: how those edits are checked, applied and rolled back.
package cli

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"lateral/internal/app/cli/bench"
	"lateral/internal/app/cli/demo"
	"lateral/internal/app/cli/doctor"
	"lateral/internal/app/cli/preflight"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/storage/vfs"
)

// A command is a leaf of the command tree. The parser has stored the flags and arguments in its
// fields by the time Run is called.
type command interface {
	Run(context.Context, *console.Streams) error
}

// commands is the root of the command tree. The help lists the commands in the order of these
// fields.
type commands struct {
	Run    runCmd    `cmd:"" group:"start" help:"Run this host's server in the foreground."`
	Invite inviteCmd `cmd:"" group:"start" help:"Print the command that adds a host. The first run creates the cluster and its secret."`
	Join   joinCmd   `cmd:"" group:"start" help:"Join a cluster with an invitation."`
	Leave  leaveCmd  `cmd:"" group:"start" help:"Remove this host from its cluster, and stop its server."`
	Start  startCmd  `cmd:"" group:"start" help:"Start the packaged service, now and at every boot."`
	Stop   stopCmd   `cmd:"" group:"start" help:"Stop this host's server, and wait until it has exited."`
	Init   initCmd   `cmd:"" group:"start" help:"Write an example cache.ccf."`
	Demo   demo.Cmd  `cmd:"" group:"start" help:"Run a demo cluster of two hosts on loopback."`

	Status    statusCmd    `cmd:"" group:"watch" help:"Show hosts, databases and problems. Use its exit status for monitoring."`
	Dashboard dashboardCmd `cmd:"" group:"watch" help:"Serve the dashboard on a loopback port, and print its address."`
	Top       topCmd       `cmd:"" group:"watch" help:"Show regions and links, refreshed continuously."`
	Stats     statsCmd     `cmd:"" group:"watch" help:"Show regions and endpoints: sizes, hits, lag."`
	Mesh      meshCmd      `cmd:"" group:"watch" help:"Show every link of every service on this host, and what is missing."`
	Ready     readyCmd     `cmd:"" group:"watch" help:"Check whether local services are ready for traffic."`
	Verify    verifyCmd    `cmd:"" group:"watch" help:"Compare the replicas of regions on all nodes."`
	Why       whyCmd       `cmd:"" group:"watch" help:"Explain the state of a key on every node."`

	Backup  backupCmd  `cmd:"" group:"data" help:"Write the Redis databases to an RDB file."`
	Restore restoreCmd `cmd:"" group:"data" help:"List backups and flushed data, or restore them."`
	Import  importCmd  `cmd:"" group:"data" help:"Move from a running Redis, or load an RDB file."`
	Get     getCmd     `cmd:"" group:"data" help:"Print the value of a key."`
	Put     putCmd     `cmd:"" group:"data" help:"Store a value."`
	Rm      rmCmd      `cmd:"" group:"data" help:"Remove a key, a prefix or a group."`
	Keys    keysCmd    `cmd:"" group:"data" help:"List the keys of a database or region."`
	Take    takeCmd    `cmd:"" group:"data" help:"Print the value of a key and remove it atomically."`
	Touch   touchCmd   `cmd:"" group:"data" help:"Reset the idle time of a key."`
	Clear   clearCmd   `cmd:"" group:"data" help:"Remove everything from a database or region."`

	Doctor   doctor.Cmd  `cmd:"" group:"operate" help:"Check this host: interfaces, routes, multicast, ports, name, files."`
	Config   configCmd   `cmd:"" group:"operate" help:"Show, change and check settings, such as the password."`
	Tier     tierCmd     `cmd:"" group:"operate" help:"Store the keys in Valkey when they outgrow the hosts' memory."`
	Ports    portsCmd    `cmd:"" group:"operate" help:"List the configured ports, for firewalls."`
	Rotate   rotateCmd   `cmd:"" group:"operate" help:"Replace the cluster's secret on all hosts."`
	Keygen   keygenCmd   `cmd:"" group:"operate" help:"Create or edit a file of cluster secrets."`
	Remove   removeCmd   `cmd:"" group:"operate" help:"Remove a host from the cluster permanently."`
	Failover failoverCmd `cmd:"" group:"operate" help:"Make another host the primary."`
	Takeover takeoverCmd `cmd:"" group:"operate" help:"Make this host the primary without the missing hosts."`
	Forget   forgetCmd   `cmd:"" group:"operate" help:"List missing hosts and peers, or remove one from the cluster."`
	Recover  recoverCmd  `cmd:"" group:"operate" help:"Recover an exact region that has lost its quorum."`
	Loglevel loglevelCmd `cmd:"" group:"operate" help:"Show or change the log level of running services."`
	Bench    bench.Cmd   `cmd:"" group:"operate" help:"Measure a cluster's throughput, propagation, recovery and lost writes."`

	Acknowledge acknowledgeCmd `cmd:"" group:"operate" help:"Clear the alert about keys that the tier has lost."`

	Completion completionCmd `cmd:"" group:"other" help:"Print a shell completion script."`
	Complete   completeCmd   `cmd:"" group:"other" hidden:"" help:"Print completions for the completion script."`
	Man        manCmd        `cmd:"" group:"other" help:"Print the manual page."`
	Version    versionCmd    `cmd:"" group:"other" help:"Print the version."`
}

// newParser returns the command line parser. The help, the manual page and shell completion are
// also generated from its model.
func newParser(cli *commands) *kong.Kong {
	parser := kong.Must(cli, kong.Name("lateral"), kong.Description(description), commandGroups, kong.Help(helpPrinter(false)),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, WrapUpperBound: 100}))
	declareVariables(parser)
	declareSettings(commandNamed(parser, "run"))
	return parser
}

const (
	tagline     = "Lateral is one Redis for all your hosts, with no server in the middle."
	description = `lateral run serves Redis clients at 127.0.0.1:6379, and lateral invite adds a host. It can also run
a JCS cluster from a cache.ccf. To try it: lateral demo --redis`
)

var commandGroups = kong.Groups{
	"start": "Start and stop:", "watch": "Watch a cluster:", "data": "Read, write and move data:", "operate": "Configure and repair:", "other": "Other:",
}

// everydayCommands are the commands in the short help, which suffice to operate a cluster of Redis
// databases. When another command is needed to fix a problem, the problem's message mentions it.
var everydayCommands = []string{"run", "invite", "join", "leave", "start", "stop", "status", "dashboard", "backup", "restore", "import", "config", "remove"}

// printShortHelp lists the everydayCommands.
func printShortHelp(s *console.Screen, parser *kong.Kong) {
	s.Printf("%s\n\nUsage: lateral <command>\n\n%s\n\n", tagline, description)
	t := &console.Table{}
	for _, command := range parser.Model.Children {
		if slices.Contains(everydayCommands, command.Name) {
			t.Add(command.Name, command.Help)
		}
	}
	s.Table("  ", t)
	s.Printf("\n\"lateral <command> --help\" explains a command, and \"lateral help --all\" lists all of them.\n")
}

// Main runs the command in os.Args and returns the exit status. now is the clock for lateral run;
// nil means the system clock.
func Main(now func() time.Time) int {
	hideSecrets()
	service.CoarsenHeapProfile()
	var cli commands
	cli.Run.Now, cli.Doctor.Parse = now, RunOptions
	s := console.Streams{In: os.Stdin, Out: console.NewScreen(os.Stdout), Err: console.NewScreen(os.Stderr)}
	// Remove the sockets of a previous process from systemd's store, so that they close when this
	// process exits. Do that before parsing the flags, because invalid flags end the process early.
	if err := service.EmptyStore(); err != nil {
		s.Err.Printf("systemd still holds the sockets of the last process: %v\n", err)
	}
	parser, args := newParser(&cli), os.Args[1:]
	// The help is abbreviated by default. --all selects the full command list, or all flags of run.
	switch strings.Join(normalize(args), " ") {
	case "":
		printShortHelp(s.Out, parser)
		return 2
	case "--help", "-h":
		printShortHelp(s.Out, parser)
		return 0
	case "--all --help", "--help --all", "all --help":
		args = []string{"--help"}
	case "run --all --help", "run --help --all", "--all run --help":
		args = []string{"run", "--help"}
		_ = kong.Help(helpPrinter(true)).Apply(parser) // cannot fail: it only stores the printer
	}
	line, err := parseLine(parser, args, preflight.Variables(os.Environ()))
	if err != nil {
		// A service logs the error like any other failure to start, so that journalctl -p err shows it.
		if command := line.Selected(); command != nil && command.Name == "run" {
			cli.Run.Report(s.Err, usageProblem(line, err))
		} else {
			s.Err.Problem(usageProblem(line, err))
		}
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Call Run directly. Kong's own dispatch uses reflection that would add 12 MB to the
	// executable; see parse.
	err = line.Selected().Target.Addr().Interface().(command).Run(ctx, &s)
	// Exiting would free the command's removed files at once, and stall a service on the same disk.
	// The service itself does not wait, because that would prolong a restart.
	if line.Selected().Name != "run" {
		vfs.AwaitFrees(ctx)
	}
	stop()
	return s.Finish(err)
}
