// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/inspect"
)

type verifyCmd struct {
	Region string `arg:"" optional:"" name:"database" help:"Only the database with this number, or the region with this name."`
	Repair bool   `help:"Repair differences by a sync with every peer, and verify again."`
	inspect.Selector
}

func (*verifyCmd) Help() string {
	return `Compares the replicated regions of all nodes while writes continue. "Equal"
means that every node has every write made before the command. Differences are
listed by key and node. If a node does not answer, the result is never
"equal". Exit status: 0 equal, 1 different, 2 unknown or not applicable.

On an observer (ListenOnly) it lists the keys that Java nodes wrote concurrently
with different values. An observer can detect conflicts, but not prove equality.

Examples:

  lateral verify
  lateral verify SessionCache --repair
  lateral verify --service groupware --json | jq '.regions[].differences'
  lateral verify --service observer --json | jq '.regions[].disputes[] | select(.kind == "crossed")'`
}

func (c *verifyCmd) Run(ctx context.Context, s *console.Streams) error {
	clients, err := c.clients(ctx)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	all := cache.Verification{Regions: []cache.RegionVerdict{}}
	for _, client := range clients {
		v, err := client.Verify(ctx, c.Region, c.Repair)
		client.Close()
		if err != nil {
			return err
		}
		all.Regions = append(all.Regions, v.Regions...)
	}
	all.Sum()
	err = s.Out.Result(c.JSON, all, func() { printVerification(s.Out, &all) })
	if err != nil {
		return err
	}
	switch all.Verdict {
	case cache.Equal:
		return nil
	case cache.Different:
		return console.No
	}
	return console.Exit(2)
}

// clients returns a client for the service that has the region, or for all selected services if no
// region was given.
func (c *verifyCmd) clients(ctx context.Context) ([]*web.Client, error) {
	if c.Region == "" {
		return c.Services(c.Service)
	}
	node, region, err := c.PickExisting(ctx, c.Region)
	if err != nil {
		return nil, err
	}
	c.Region = region
	return []*web.Client{node.Client}, nil
}

func printVerification(s *console.Screen, v *cache.Verification) {
	if len(v.Regions) == 0 {
		s.Printf("no region is replicated: nothing to compare\n")
	}
	for i := range v.Regions {
		printVerdict(s, &v.Regions[i])
	}
}

// printVerdict prints the result of comparing the replicas of one region.
func printVerdict(s *console.Screen, r *cache.RegionVerdict) {
	if r.Observed {
		printDisputes(s, r)
		return
	}
	// Count the members that took part in the comparison. For the others, the field Why holds the
	// reason.
	asked := 0
	for _, m := range r.Members {
		if m.Why == "" {
			asked++
		}
	}
	name, nouns := textfmt.Region(r.Region), textfmt.NounsFor(r.Region)
	answered := fmt.Sprintf("%d of %d %ss answered", asked, len(r.Members), nouns.Node())
	switch r.Verdict {
	case cache.Equal:
		word := "equal"
		if r.Repaired {
			word = "equal, after a repair,"
		}
		s.Printf("%s: %s\n", name, s.Paint(console.Green, fmt.Sprintf("%d of %d %s at %s", asked, len(r.Members), word, r.At.Format(time.RFC3339Nano))))
	case cache.Different:
		n := fmt.Sprint(r.Total)
		if r.More {
			n = "at least " + n
		}
		s.Printf("%s: %s\n", name, s.Paint(console.Red, fmt.Sprintf("different in %s %ss; %s, at %s", n, nouns.Element(), answered, r.At.Format(time.RFC3339Nano))))
	default:
		text := "not applicable"
		if len(r.Members) > 0 {
			text = "unknown: " + answered
		}
		s.Printf("%s: %s\n", name, s.Paint(console.Yellow, text))
	}
	for _, why := range r.Why {
		s.Printf("  %s\n", why)
	}
	if len(r.Differences) == 0 {
		return
	}
	// Print a row for each key and member. The key appears only in its first row.
	t := &console.Table{Head: []string{"key", nouns.Node(), "holds", "version", "writer"}}
	for _, d := range r.Differences {
		key := d.String()
		for _, h := range d.Held {
			state := console.Cell{Text: string(h.State), Color: console.Plain}
			for _, l := range d.Lacked {
				if l == h.Member {
					state = console.Cell{Text: string(h.State) + ", lacks it", Color: console.Red}
				}
			}
			t.Add(key, textfmt.Host(h.Member), state, h.Newest().String(), writerText(h, nouns))
			key = " "
		}
	}
	s.Table("  ", t)
	if r.Total > len(r.Differences) {
		s.Printf("  and %d more\n", r.Total-len(r.Differences))
	}
	for _, setting := range r.Settings {
		s.Hint("why", setting)
	}
	// Different settings would undo a repair, so do not recommend one yet.
	if len(r.Settings) > 0 {
		s.Hint("do", "give all hosts the same settings and restart the changed hosts; until then, a repair would not last")
		return
	}
	arg := textfmt.DatabaseNumber(r.Region)
	s.Hint("do", "lateral verify "+arg+" --repair repairs them; lateral why "+arg+" KEY explains one key")
}

func writerText(h cache.Holding, nouns textfmt.Nouns) string {
	if h.Writer != "" || h.Stamp.IsZero() {
		return textfmt.Host(h.Writer)
	}
	return nouns.Node() + " " + strings.TrimLeft(h.Stamp.Node.String(), "0")
}

// crossedMeans and inTurnMeans are the legend for the two kinds of conflict that an observer
// reports.
const (
	crossedMeans = "crossed: concurrent writes. JCS keeps the last to arrive, so each node probably holds the other's value until the key is written again"
	inTurnMeans  = "in-turn: sequential writes. Both nodes hold the later value if it was delivered, which an observer cannot check"
)

// printDisputes prints an observer's result for one region: the keys to which Java nodes wrote
// different values.
func printDisputes(s *console.Screen, r *cache.RegionVerdict) {
	found := s.Paint(console.Green, "0 keys crossed")
	if r.Total > 0 {
		found = s.Paint(console.Red, fmt.Sprintf("%d keys crossed", r.Total))
	}
	s.Printf("region %s: %s, %d in turn, in the traffic of %d nodes (observed), at %s\n", r.Region, found, r.InTurn, len(r.Members), r.At.Format(time.RFC3339Nano))
	for _, m := range r.Members {
		s.Printf("  heard %s, id %s\n", m.Name, m.ID)
	}
	for _, why := range r.Why {
		s.Printf("  %s\n", why)
	}
	if len(r.Disputes) == 0 {
		return
	}
	// Print a row for each write. The key's own columns appear only in its first row.
	t := &console.Table{Head: []string{"key", "kind", "apart", "node", "value (hash)", "said at"}}
	for _, d := range r.Disputes {
		key, kind, gap := d.String(), d.Kind, d.Gap.Round(time.Millisecond).String()
		for _, w := range d.Said {
			value := w.Value
			if value == "" {
				value = "removed"
			}
			t.Add(key, kind, gap, w.Node, value, w.At.Format("15:04:05.000"))
			key, kind, gap = " ", " ", " "
		}
	}
	s.Table("  ", t)
	if n := r.Total + r.InTurn - len(r.Disputes); n > 0 {
		s.Printf("  and %d more\n", n)
	}
	if r.Total > 0 {
		s.Printf("  %s\n", crossedMeans)
		s.Hint("do", "have the application put the key again, or remove it, on one node; keep writers of one key on one node")
	}
	if r.InTurn > 0 {
		s.Printf("  %s\n", inTurnMeans)
		s.Hint("do", "if in doubt: lateral doctor finds Java nodes without a working listener")
	}
}
