// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/inspect"
)

type clearCmd struct {
	Region string  `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Tag    *string `placeholder:"TAG" help:"Remove only the keys that have this tag (lateral put --tag)."`
	Local  bool    `help:"Remove the keys only from this service. A database of a cluster refuses this."`
	keyGuard
	inspect.Selector
}

func (*clearCmd) Help() string {
	return `Removes all keys of a database or region, or all keys that have a tag, on all hosts.
At a prompt, the command asks first. If it empties a Redis database on all hosts, it
prints how to undo that with lateral restore.

Exit status: 0 removed; 1 not confirmed; 2 error.

Examples:

  lateral clear 1
  lateral clear OXFolderCache --service groupware
  lateral clear User --service admindaemon --local
  lateral clear Pages --tag author:3`
}

func (c *clearCmd) Run(ctx context.Context, s *console.Streams) error {
	cmd := cache.Command{Op: cache.RemoveAll, Region: c.Region, Origin: origin(c.Local)}
	if c.Tag != nil {
		// Reject an empty tag, which must not be taken as a request to clear the whole region.
		if err := cache.CheckTag(*c.Tag); err != nil {
			return &console.Problem{Saw: "--tag: " + err.Error(), Do: "give the name of the tag", Err: err}
		}
		cmd.Op, cmd.Key = cache.RemoveTag, *c.Tag
	}
	return c.remove(ctx, s, &c.Selector, cmd)
}

type rmCmd struct {
	Region string  `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Key    *string `arg:"" optional:"" help:"The key."`
	Prefix bool    `xor:"many" help:"Remove every key that begins with the given key, which must end in ':'."`
	Group  string  `xor:"many" placeholder:"GROUP" help:"The group of the key. Without a key, the whole group is removed."`
	Local  bool    `help:"Remove the key only from this service. A database of a cluster refuses this."`
	Acks   string  `placeholder:"K" help:"How many peers must acknowledge the removal before the command returns: 0, a number, all, or linked. Overrides the region's Acks."`
	keyGuard
	inspect.Selector
}

func (*rmCmd) Help() string {
	return `At a prompt, the command asks before it removes a prefix or a group. In a Redis
database it first saves the keys with the prefix, and prints how to restore them.
A prefix matches only keys that are text.

The removal is sent to peers even if this service does not have the key.
Write a key that is a Java object as lateral keys lists it, in single quotes.
Open-Xchange's keys can also be written as CONTEXT:ID, even if this service has
never seen them. That form also removes the related keys that Open-Xchange would
remove. '[CONTEXT,ID,...]' is exactly one such key, with any number of IDs.

Exit status: 0 removed or sent; 1 not confirmed, or the removal cannot match in
Java, or the form of the region's keys is unknown; 2 error.

Examples:

  lateral rm 0 --prefix session:                 every key of database 0 with that prefix
  lateral rm User 424242:3                       user 3 of context 424242
  lateral rm MailAccount 424242:0:3              mail account 0 of that user
  lateral rm UserConfiguration '[424242,3]'      exactly this key
  lateral rm Context 424242                      the context's own record
  lateral rm GlobalFolderCache --group 424242    the folders of the context`
}

func (c *rmCmd) Run(ctx context.Context, s *console.Streams) error {
	cmd := cache.Command{Op: cache.Remove, Region: c.Region, Origin: origin(c.Local)}
	var err error
	cmd.Acks, err = parseAcks(c.Acks)
	if err != nil {
		return err
	}
	switch {
	case c.Key == nil && c.Group == "":
		return &console.Problem{Saw: "neither a key nor --group is given", Why: "the command does not say what to remove",
			Do: "lateral clear " + c.Region + " removes everything"}
	case c.Key == nil:
		cmd.Op, cmd.Key = cache.RemoveGroup, c.Group
	case c.Prefix && !cache.IsPrefix(*c.Key):
		return &console.Problem{Saw: "the prefix does not end in ':'", Why: "only whole parts of a key can be matched", Do: "write it as in --prefix session:"}
	case c.Prefix:
		cmd.Op, cmd.Key = cache.RemovePrefix, *c.Key
	default:
		cmd.Key = cache.KeyInGroup(*c.Key, c.Group)
	}
	return c.remove(ctx, s, &c.Selector, cmd)
}

// remove sends a removal command, and prints the number of elements removed.
func (g *keyGuard) remove(ctx context.Context, s *console.Streams, o *inspect.Selector, cmd cache.Command) error {
	explainUndo, err := g.confirmRemoval(ctx, s, o, cmd)
	if err != nil {
		return err
	}
	// Also explain the undo after an error, because the keys may have been removed all the same.
	defer explainUndo()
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
