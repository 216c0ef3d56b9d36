// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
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
		// Reject an empty tag, which must not be taken as a request to clear the whole region.
		if err := cache.CheckTag(*c.Tag); err != nil {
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
A key that is a Java object is named as lateral keys lists it, in single quotes.
Open-Xchange's keys can also be written as CONTEXT:ID, even if this service has
never seen them. This also removes the related keys that Open-Xchange would
remove. '[CONTEXT,ID,...]' is exactly one such key, with any number of IDs.
A prefix matches only keys that are text.

Exit status: 0 removed or sent; 1 the removal cannot match in Java, or the form
of the region's keys is unknown; 2 error.

Examples:

  lateral rm User 424242:3                       user 3 of context 424242
  lateral rm MailAccount 424242:0:3              mail account 0 of that user
  lateral rm UserConfiguration '[424242,3]'      exactly this key
  lateral rm Context 424242                      the context's own record
  lateral rm GlobalFolderCache --group 424242    the folders of the context
  lateral rm Pages news:                         every key that starts with news:`
}

func (c *rmCmd) Run(ctx context.Context, s *console.Streams) error {
	cmd := cache.Command{Op: cache.Remove, Region: c.Region, Key: keyOf(c.Key, c.Group), Origin: origin(c.Local)}
	var err error
	cmd.Acks, err = parseAcks(c.Acks)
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

// remove sends a removal command, and prints the number of elements removed.
func remove(o *inspect.Selector, ctx context.Context, s *console.Streams, cmd cache.Command) error {
	done, err := inspect.Send(ctx, o, cmd, (*web.Client).Change)
	if err != nil {
		return err
	}
	n := done.Count
	if done.Found && n == 0 {
		n = 1
	}
	err = s.Out.Result(o.JSON, done, func() {
		s.Out.Printf("removed %d here\n", n)
		if done.Java > 0 && done.Unmatched == "" {
			s.Out.Printf("the removal goes to %s\n", console.Count(done.Java, "Java node"))
		}
	})
	warnAboutJavaNodes(s.Err, &done)
	return cmp.Or(err, console.NoUnless(done.Unmatched == ""))
}

// warnAboutJavaNodes prints a warning if Java nodes may keep a value that the change should have
// invalidated.
func warnAboutJavaNodes(s *console.Screen, done *web.Done) {
	if done.Unmatched != "" {
		verdict := "the removal cannot match in Java: "
		if done.Uncertain {
			verdict = "the removal was sent, but may not match in Java: "
		}
		s.Printf("%s\n", s.Paint(console.Red, verdict+console.Escape(done.Unmatched)))
	} else if done.JavaDown > 0 {
		s.Printf("%s\n", s.Paint(console.Yellow, "the removal waits for "+console.Count(done.JavaDown, "unconnected Java node")+"; see lateral mesh"))
	}
}
