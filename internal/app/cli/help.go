// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"fmt"
	"slices"

	"github.com/alecthomas/kong"
)

// flagAliases lists the flags of lateral run that duplicate another feature, each with the
// alternative that the guide recommends. Each is Redis's own spelling, or does something that its
// alternative cannot: --resp opens several ports, and a password file can be a mounted secret that
// is rotated while the service runs.
var flagAliases = []struct{ flag, usual string }{
	{"resp", "--port, --bind and --unixsocket"},
	{"resp-password-file", "lateral config set requirepass"},
	{"resp-read-password-file", "ACL SETUSER"},
	{"loglevel", "--log-level"},
	{"log-format", "--log"},
}

// rareFlags lists the flags of lateral run that a cluster of Redis databases does not need.
var rareFlags = []string{"define", "busy-poll", "ready-nodes", "resp-map", "ephemeral", "image-defaults"}

// commonFlags lists the flags that the help of lateral run shows first, in this order.
var commonFlags = []string{"port", "bind", "dir", "maxmemory", "maxmemory-policy", "requirepass", "config", "join", "log-level"}

// putCommonFlagsFirst makes commonFlags the first section of the help. Kong prints the flags without
// a group first, so the other such flags move to a last section.
func putCommonFlagsFirst(run *kong.Node) {
	var common, grouped, others []*kong.Flag
	for _, name := range commonFlags {
		common = append(common, flagNamed(run, name))
	}
	for _, f := range run.Flags {
		switch {
		case slices.Contains(common, f):
			f.Group = nil
		case f.Group != nil:
			grouped = append(grouped, f)
		default:
			f.Group = &kong.Group{Key: "other", Title: "Other flags:"}
			others = append(others, f)
		}
	}
	run.Flags = slices.Concat(common, grouped, others)
}

// helpPrinter returns a printer for --help. Unless its argument is true, the printer omits
// flagAliases and rareFlags from the help of lateral run. It hides those flags only when it runs,
// so the manual page and shell completion still include them.
func helpPrinter(all bool) kong.HelpPrinter {
	return func(options kong.HelpOptions, c *kong.Context) error {
		command := c.Selected()
		if command == nil {
			return printProgramHelp(options, c)
		}
		if command.Name == "run" {
			putCommonFlagsFirst(command)
		}
		if command.Name != "run" || all {
			return kong.DefaultHelpPrinter(options, c)
		}
		for _, name := range rareFlags {
			flagNamed(command, name).Hidden = true
		}
		for _, s := range flagAliases {
			flagNamed(command, s.flag).Hidden = true
		}
		err := kong.DefaultHelpPrinter(options, c)
		fmt.Fprintln(c.Stdout, "\n\"lateral help --all run\" also lists the aliases, and the flags for a cache.ccf.")
		return err
	}
}

func printProgramHelp(options kong.HelpOptions, c *kong.Context) error {
	fmt.Fprintf(c.Stdout, "%s\n\n", tagline)
	err := kong.DefaultHelpPrinter(options, c)
	fmt.Fprintln(c.Stdout, "\nAliases for flags of run, which \"lateral help --all run\" explains:")
	for _, s := range flagAliases {
		fmt.Fprintf(c.Stdout, "  --%-25s usually %s\n", s.flag, s.usual)
	}
	return err
}
