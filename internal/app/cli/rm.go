// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"

	"lateral/cache"
	"lateral/internal/app/console"
	"lateral/internal/ops/inspect"
	"lateral/web"
)

type clearCmd struct {
	Region string  `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Tag    *string `placeholder:"TAG" help:"Only the elements that have this tag (lateral put --tag)."`
	Local  bool    `help:"Clear it in this service only."`
	inspect.Selector
}

func (*clearCmd) Help() string {
	return `Removes every element of the region, or every one that has a tag, here and at
the peers.

Examples:

  lateral clear OXFolderCache --service groupware
  lateral clear User --service admindaemon --local
  lateral clear Pages --tag author:3`
}

func (c *clearCmd) Run(ctx context.Context, s *console.Streams) error {
	cmd := cache.Command{Op: cache.RemoveAll, Region: c.Region, Origin: origin(c.Local)}
	if c.Tag != nil {
		if err := cache.CheckTag(*c.Tag); err != nil { // an empty tag must not clear the region
			return &console.Problem{Saw: "--tag: " + err.Error(), Do: "name the tag", Err: err}
		}
		cmd.Op, cmd.Key = cache.RemoveTag, *c.Tag
	}
	return remove(&c.Selector, ctx, s, cmd)
}

type rmCmd struct {
	Region string `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Key    string `arg:"" optional:"" help:"Key; one that ends in ':' removes every key that starts with it."`
	Group  string `placeholder:"GROUP" help:"Group of the key; without a key the whole group."`
	Local  bool   `help:"Remove it from this service only."`
	Acks   string `placeholder:"K" help:"How many peers must have it before the command returns: 0, a number, all, or linked. Overrides the region's Acks."`
	inspect.Selector
}

func (*rmCmd) Help() string {
	return `The removal is sent to peers even if this service does not have the key.
Exit status: 0 unless there is an error.

Examples:

  lateral rm User 424242:3
  lateral rm User 424242:              every key of context 424242
  lateral rm ConfigJump --group hosts`
}

func (c *rmCmd) Run(ctx context.Context, s *console.Streams) error {
	cmd := cache.Command{Op: cache.Remove, Region: c.Region, Key: keyOf(c.Key, c.Group), Origin: origin(c.Local)}
	var err error
	cmd.Acks, err = acks(c.Acks)
	if err != nil {
		return err
	}
	switch {
	case c.Key == "" && c.Group == "":
		return &console.Problem{Saw: "neither a key nor --group is given", Why: "an empty key could be mistaken for the whole region",
			Do: "lateral clear " + c.Region + " removes everything"}
	case c.Key == "":
		cmd.Op, cmd.Key = cache.RemoveGroup, c.Group
	}
	return remove(&c.Selector, ctx, s, cmd)
}

// remove carries out a removal and prints the number of removed elements.
func remove(o *inspect.Selector, ctx context.Context, s *console.Streams, cmd cache.Command) error {
	rep, err := o.Do(ctx, cmd)
	if err != nil {
		return err
	}
	if o.JSON {
		return s.Out.JSON(web.DoneOf(cmd.Op, &rep))
	}
	n := rep.Count
	if rep.Found && n == 0 {
		n = 1
	}
	s.Out.Printf("removed %d here\n", n)
	return nil
}
