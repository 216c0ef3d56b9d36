// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/inspect"
)

type whyCmd struct {
	Region string `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Key    string `arg:"" help:"Key."`
	Group  string `placeholder:"GROUP" help:"Group of the key."`
	inspect.Selector
}

func (*whyCmd) Help() string {
	return `Shows the state of a key on this service, its connected peers, its disks and
remote tiers: version, writer, age, TTL, size, rejected changes, and the rules
that decide what a read returns. It shows no values, and does not count as an
access to the key. Exit status: 0 success, 2 error.

Examples:

  lateral why 0 session:4c1f
  lateral why SessionCache 1:4c1f
  lateral why User 424242:3 --service groupware --json`
}

func (c *whyCmd) Run(ctx context.Context, s *console.Streams) error {
	node, region, err := c.PickExisting(ctx, c.Region)
	if err != nil {
		return err
	}
	client := node.Client
	defer client.Close()
	c.Region = region
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	x, err := client.Explain(ctx, c.Region, cache.KeyInGroup(c.Key, c.Group))
	if err != nil {
		return err
	}
	return s.Out.Result(c.JSON, x, func() { printExplanation(s.Out, &x, len(c.Key)) })
}

// printExplanation prints what each host knows about a key whose name has nameLength bytes. As in
// MEMORY USAGE, the size of the key includes its name.
func printExplanation(s *console.Screen, x *cache.Explanation, nameLength int) {
	nouns := textfmt.NounsFor(x.Region)
	s.Printf("%s in %s (%s)\n", s.Paint(console.Bold, console.Escape(x.KeyName.String())), console.Escape(textfmt.Region(x.Region)), x.Mode)
	t := &console.Table{Head: []string{nouns.Node(), "state", "version", "writer", "age", "TTL", "last access", "size"}, Right: map[int]bool{7: true}}
	for _, h := range x.Held {
		if h.Err != "" {
			t.Add(textfmt.Host(h.Member), console.Cell{Text: h.Err, Color: console.Yellow}, "", "", "", "", "", "")
			continue
		}
		age, left, access, bytes := "", "", "", ""
		if !h.Stamp.IsZero() {
			age = ageText(h.Clock - h.Stamp.UnixMilli())
		}
		if h.State == cache.KnownLive {
			left, bytes = leftText(&h.Known), console.Bytes(int64(nameLength+h.Bytes))
			access = ageText(h.Clock-h.Accessed) + " ago"
		}
		state := string(h.State)
		// Mention a removal that covers many keys, such as a clear of the region, if it is newer
		// than the key's own version.
		if h.FloorAt.Compare(h.Stamp) > 0 {
			state += ", under " + h.Floor
		}
		if !h.Hidden.IsZero() {
			state += ", hidden by a local value"
		}
		t.Add(textfmt.Host(h.Member), state, h.Newest().String(), writerText(h, nouns), age, left, access, bytes)
	}
	s.Table("  ", t)
	for _, why := range x.Why {
		s.Printf("%s\n", console.Escape(why))
	}
}

func leftText(k *cache.Known) string {
	if k.Eternal || k.Left == 0 {
		return "none"
	}
	return k.Left.Round(time.Millisecond).String()
}

func ageText(ms int64) string { return (time.Duration(ms) * time.Millisecond).String() }
