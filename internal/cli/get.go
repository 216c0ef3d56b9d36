// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"lateral/cache"
	"lateral/internal/console"
	"lateral/internal/inspect"
	"lateral/internal/jcs"
	"lateral/web"
)

type getCmd struct {
	Region string `arg:"" help:"Region."`
	Key    string `arg:"" help:"Key."`
	Group  string `placeholder:"GROUP" help:"Group of the key."`
	Local  bool   `help:"Look in this service only, do not ask peers." xor:"whom"`
	Tree   bool   `help:"Print a value that Java wrote as a tree." xor:"how"`
	Raw    bool   `help:"Print the bytes of a value that Java wrote, instead of its text." xor:"how"`
	Token  string `placeholder:"TOKEN" help:"Return this write or a newer one; put and rm print the token with --json." xor:"whom"`
	inspect.Selector
}

func (*getCmd) Help() string {
	return `Prints only the value; --json adds lifetimes and tags. Java numbers, booleans,
dates, lists, sets and maps are printed in the form that lateral put --as
accepts, other Java objects as bytes or, with --tree, as a tree.
Exit status: 0 found, 1 not found, 2 error.

Examples:

  lateral get User 424242:3
  lateral get SessionCache 4c1f --service groupware --json
  lateral get ConfigJump www --group hosts
  lateral get User 424242:3 --tree
  lateral get SessionCache 4c1f --token pAYyzE5FgAABZ9rWqmuRlJw`
}

func (c *getCmd) Run(ctx context.Context, s *console.Streams) error {
	t, err := cache.ParseToken(c.Token)
	if err != nil {
		return &console.Problem{Saw: err.Error(), Do: "copy it from the output of put --json or rm --json", Err: err}
	}
	rep, err := c.Do(ctx, cache.Command{Op: cache.Get, Region: c.Region, Key: keyOf(c.Key, c.Group), Origin: origin(c.Local), Token: t})
	if err != nil {
		return err
	}
	if c.Tree && !c.JSON && rep.Found {
		_, err := fmt.Fprintln(s.Out, strings.TrimSuffix(jcs.Tree(rep.Element.Value), "\n"))
		return err
	}
	return printValue(&c.Selector, s, &rep, c.Raw)
}

// printValue prints the value of a reply: as text if it has one, unless raw
// bytes are wanted.
func printValue(o *inspect.Selector, s *console.Streams, rep *cache.Reply, raw bool) error {
	if !rep.Found {
		if s.Out.Terminal && !o.JSON { // a user at a terminal does not see the exit status
			s.Err.Printf("%s\n", s.Err.Paint(console.Faint, "not there"))
		}
		return console.No
	}
	if o.JSON {
		e := web.ElementOf(rep.Element)
		if rep.Element.Value.Form == cache.FormJava {
			e.Type = jcs.TypeOf(rep.Element.Value)
			e.Text, _ = jcs.Text(rep.Element.Value)
		}
		return s.Out.JSON(e)
	}
	v := rep.Element.Value.Bytes
	if text, ok := jcs.Text(rep.Element.Value); ok && !raw {
		v = text
	}
	if s.Out.Terminal && !strings.HasSuffix(v, "\n") {
		v += "\n"
	}
	_, err := io.WriteString(s.Out, v)
	return err
}

func origin(local bool) cache.Origin {
	if local {
		return cache.LocalOnly
	}
	return cache.Application
}

// keyOf returns the key that a command names by its flag --group and its
// argument.
func keyOf(text, group string) string {
	if group != "" {
		return cache.GroupKey(group, text)
	}
	return cache.PlainKey(text)
}

type takeCmd struct {
	Region string `arg:"" help:"Region."`
	Key    string `arg:"" help:"Key."`
	Group  string `placeholder:"GROUP" help:"Group of the key."`
	inspect.Selector
}

func (*takeCmd) Help() string {
	return `Removes the key on all nodes and prints its value. Of concurrent callers, at most
one gets it. A majority of the nodes that hold the region must agree.
Exit status: 0 taken, 1 not found or taken by another caller, 2 no majority
(the key may have been removed) or another error.

Examples:

  lateral take SessionCache 4c1f
  lateral take SessionCache 4c1f --service groupware --json`
}

func (c *takeCmd) Run(ctx context.Context, s *console.Streams) error {
	rep, err := c.Do(ctx, cache.Command{Op: cache.Take, Region: c.Region, Key: keyOf(c.Key, c.Group)})
	if err != nil {
		return err
	}
	return printValue(&c.Selector, s, &rep, false)
}

type touchCmd struct {
	Region string `arg:"" help:"Region."`
	Key    string `arg:"" help:"Key."`
	Group  string `placeholder:"GROUP" help:"Group of the key."`
	Local  bool   `help:"Look in this service only, do not ask peers."`
	inspect.Selector
}

func (*touchCmd) Help() string {
	return `Counts as an access: the key's idle time (IdleTime) restarts, on peers within an
eighth of that time. Exit status: 0 found, 1 not found, 2 error.

Examples:

  lateral touch SessionCache 4c1f
  lateral touch SessionCache 4c1f --service groupware --json`
}

func (c *touchCmd) Run(ctx context.Context, s *console.Streams) error {
	rep, err := c.Do(ctx, cache.Command{Op: cache.Touch, Region: c.Region, Key: keyOf(c.Key, c.Group), Origin: origin(c.Local)})
	if err != nil {
		return err
	}
	if !rep.Found {
		return console.No
	}
	if c.JSON {
		return s.Out.JSON(web.DoneOf(cache.Touch, &rep))
	}
	return nil
}
