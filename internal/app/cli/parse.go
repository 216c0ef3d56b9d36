// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/alecthomas/kong"
)

// parse fills in the commands of a parser from the arguments, or prints help and exits. The context
// is returned with an error too, and says how far parsing came.
//
// It takes the steps of Kong.Parse one by one. Kong.Parse, Context.Validate and Context.Run look
// methods up by variable names, and a program that calls one of them keeps every exported method of
// every dependency: 12 MB here. So commands have no hooks, and validate checks the tags that they use.
func parse(parser *kong.Kong, args []string) (*kong.Context, error) {
	c, err := kong.Trace(parser, args)
	if err != nil {
		return c, err
	}
	if c.Error != nil {
		return c, c.Error
	}
	asksForHelp := slices.ContainsFunc(c.Path, func(p *kong.Path) bool { return p.Flag == parser.Model.HelpFlag })
	if asksForHelp {
		if err := c.PrintUsage(false); err != nil {
			return c, err
		}
		parser.Exit(0)
	}
	if err := c.Reset(); err != nil {
		return c, err
	}
	if err := c.Resolve(); err != nil {
		return c, err
	}
	if _, err := c.Apply(); err != nil {
		return c, err
	}
	return c, validate(c)
}

// validate returns the first violation of the tags enum, arg, cmd and xor.
func validate(c *kong.Context) error {
	selected := cmp.Or(c.Selected(), c.Model.Node)
	return cmp.Or(checkEnums(selected), checkArguments(selected), checkSubcommand(selected), checkExclusive(c.Flags()))
}

func checkEnums(command *kong.Node) error {
	for _, v := range command.Values() {
		if v.Enum == "" || !v.Set {
			continue
		}
		got, allowed := v.Target.String(), v.EnumSlice()
		if !slices.Contains(allowed, got) {
			return fmt.Errorf("%s must be one of %s but got %q", v.ShortSummary(), strings.Join(quoteAll(allowed), ","), got)
		}
	}
	return nil
}

func checkArguments(command *kong.Node) error {
	var missing []string
	for _, argument := range command.Positional {
		if argument.Required && !argument.Set {
			missing = append(missing, argument.Summary())
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("expected %q", strings.Join(missing, " "))
}

// maxListedCommands is how many commands an error names.
const maxListedCommands = 5

func checkSubcommand(command *kong.Node) error {
	if len(command.Children) == 0 {
		return nil
	}
	names := quoteAll(subcommands(command))
	if len(names) > maxListedCommands {
		names = append(names[:maxListedCommands], "...")
	}
	return fmt.Errorf("expected one of %s", strings.Join(names, ", "))
}

// subcommands returns the names of those that help shows.
func subcommands(command *kong.Node) (names []string) {
	for _, child := range command.Children {
		if !child.Hidden {
			names = append(names, child.Name)
		}
	}
	return names
}

func checkExclusive(flags []*kong.Flag) error {
	given := map[string]string{} // the name of a flag, by its group
	for _, f := range flags {
		if !f.Set {
			continue
		}
		for _, group := range f.Xor {
			if other, ok := given[group]; ok {
				return fmt.Errorf("--%s and --%s can't be used together", other, f.Name)
			}
			given[group] = f.Name
		}
	}
	return nil
}

func quoteAll(words []string) (quoted []string) {
	for _, word := range words {
		quoted = append(quoted, strconv.Quote(word))
	}
	return quoted
}
