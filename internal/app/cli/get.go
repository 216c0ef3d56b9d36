// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/ops/inspect"
)

type getCmd struct {
	Region string `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Key    string `arg:"" help:"Key."`
	Group  string `placeholder:"GROUP" help:"Group of the key."`
	Local  bool   `help:"Look only in this service, without asking peers." xor:"whom"`
	Tree   bool   `help:"Print a value that Java wrote as a tree." xor:"how"`
	Raw    bool   `help:"Print the stored bytes, also on a terminal." xor:"how"`
	Token  string `placeholder:"TOKEN" help:"Return this write or a newer one; put and rm print the token with --json." xor:"whom"`
	inspect.Selector
}

func (*getCmd) Help() string {
	return `Prints only the value; --json adds the TTL and tags. Java numbers, booleans,
dates, lists, sets and maps are printed in the form that lateral put --as
accepts, other Java objects as bytes or, with --tree, as a tree.
A hash, set, list or stream is printed one member per line, with tabs between
field and value. On a terminal, control characters are escaped.
Keys that are Java objects are written as for lateral rm.
Exit status: 0 found, 1 not found, 2 error.

Examples:

  lateral get SessionCache 424242:3
  lateral get SessionCache 1:4c1f --service groupware --json
  lateral get Pages index --group news
  lateral get Orders 'java:com.example.OrderKey{id=7}'
  lateral get SessionCache 1:4c1f --tree
  lateral get Sessions 4c1f --token pAYyzE5FgAABZ9rWqmuRlJw`
}

func (c *getCmd) Run(ctx context.Context, s *console.Streams) error {
	t, err := cache.ParseToken(c.Token)
	if err != nil {
		return &console.Problem{Saw: err.Error(), Do: "copy it from the output of put --json or rm --json", Err: err}
	}
	rep, err := c.Do(ctx, cache.Command{Op: cache.Get, Region: c.Region, Key: cache.KeyInGroup(c.Key, c.Group), Origin: origin(c.Local), Token: t})
	if err != nil {
		return err
	}
	if c.Tree && !c.JSON && rep.Found && !isCollection(rep.Element.Value) {
		return printTree(s.Out, rep.Element.Value)
	}
	return printValue(&c.Selector, s, &rep, c.Raw)
}

func printTree(s *console.Screen, v cache.Value) error {
	tree := strings.TrimSuffix(jcs.Tree(v), "\n")
	// The line breaks in the tree of a Java value come from the formatter, so they are not escaped.
	if s.Terminal && v.Form == cache.FormJava {
		tree = console.EscapeLines(tree)
	} else {
		tree = s.Text(tree)
	}
	_, err := fmt.Fprintln(s, tree)
	return err
}

// printValue prints the value in a reply. It decodes the value to text if possible, unless raw is
// set. It returns console.No if the key was not found.
func printValue(o *inspect.Selector, s *console.Streams, rep *cache.Reply, raw bool) error {
	if !rep.Found {
		// A user at a terminal does not see the exit status, and needs a message.
		if s.Out.Terminal && !o.JSON {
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
		if isCollection(rep.Element.Value) {
			// A decoding error can be ignored, because the JSON contains the raw bytes anyway.
			e.Type, e.Text, _ = membersText(&rep.Element)
		}
		return s.Out.JSON(e)
	}
	text, err := valueText(s.Out, &rep.Element, raw)
	if err != nil {
		return err
	}
	// Add a final newline only on a terminal, so that a program receives the exact value.
	if s.Out.Terminal && !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	_, err = io.WriteString(s.Out, text)
	return err
}

func valueText(s *console.Screen, e *cache.Element, raw bool) (string, error) {
	v := e.Value
	if raw {
		return v.Bytes, nil
	}
	if isCollection(v) {
		_, text, err := membersText(e)
		return text, err
	}
	text, ok := jcs.Text(v)
	if !ok {
		text = v.Bytes
	}
	if s.Terminal {
		text = console.Escape(strings.TrimSuffix(text, "\n"))
	}
	return text, nil
}

func origin(local bool) cache.Origin {
	if local {
		return cache.LocalOnly
	}
	return cache.Application
}

type takeCmd struct {
	Region string `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Key    string `arg:"" help:"Key."`
	Group  string `placeholder:"GROUP" help:"Group of the key."`
	inspect.Selector
}

func (*takeCmd) Help() string {
	return `Removes the key on all nodes and prints its value. If several callers race, at
most one gets the value. A majority of the nodes that hold the region must agree.
Exit status: 0 taken, 1 not found or taken by another caller, 2 no majority
(the key may have been removed) or another error.

Examples:

  lateral take SessionCache 1:4c1f
  lateral take SessionCache 1:4c1f --service groupware --json`
}

func (c *takeCmd) Run(ctx context.Context, s *console.Streams) error {
	rep, err := c.Do(ctx, cache.Command{Op: cache.Take, Region: c.Region, Key: cache.KeyInGroup(c.Key, c.Group)})
	if err != nil {
		return err
	}
	return printValue(&c.Selector, s, &rep, false)
}

type touchCmd struct {
	Region string `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Key    string `arg:"" help:"Key."`
	Group  string `placeholder:"GROUP" help:"Group of the key."`
	Local  bool   `help:"Look only in this service, without asking peers."`
	inspect.Selector
}

func (*touchCmd) Help() string {
	return `Restarts the key's idle time (IdleTime), as any access does. Peers learn of the
access within an eighth of that time.
Exit status: 0 found, 1 not found, 2 error.

Examples:

  lateral touch SessionCache 1:4c1f
  lateral touch SessionCache 1:4c1f --service groupware --json`
}

func (c *touchCmd) Run(ctx context.Context, s *console.Streams) error {
	rep, err := c.Do(ctx, cache.Command{Op: cache.Touch, Region: c.Region, Key: cache.KeyInGroup(c.Key, c.Group), Origin: origin(c.Local)})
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
