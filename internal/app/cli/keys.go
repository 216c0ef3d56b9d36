// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/jcs"
	"lateral/internal/ops/inspect"
)

type keysCmd struct {
	Region  string `arg:"" name:"database" help:"Number of a database, or name of a region."`
	Pattern string `placeholder:"RE" help:"Regular expression that the whole key must match."`
	Group   string `placeholder:"GROUP" help:"List only the keys of this group, without the group's name. It has no effect with --java or --removed." xor:"what"`
	Java    bool   `help:"Also query every Java node, and show which nodes hold each key." xor:"what"`
	Removed bool   `help:"Show the latest removals that Java nodes have sent, oldest first." xor:"what"`
	Values  bool   `help:"With --java, also show the values."`
	Raw     bool   `help:"Do not escape control characters on a terminal."`
	inspect.Selector
}

func (*keysCmd) Help() string {
	return `Prints the keys that this service has in memory or on disk, sorted, one per line.
Keys of a group are shown as group/key, and Java objects by their class and fields.
A pattern without a literal prefix reads the whole disk file.

In an invalidated region, such as Open-Xchange's User, Java nodes send no values.
--removed shows the keys that they invalidate.

--java also queries the Java nodes that share the region. Their answers are not
cached. With --values, the query counts as an access on those nodes. If a node does
not answer, the command reports it and exits with 2. JCS before 1.3.3 cannot list keys.

Examples:

  lateral keys SessionCache
  lateral keys User --removed --pattern '.*contextId=424242,.*'
  lateral keys Pages --group news
  lateral keys Pages --java
  lateral keys Names --pattern 'user:.*' --java --values --json`
}

func (c *keysCmd) Run(ctx context.Context, s *console.Streams) error {
	if c.Java {
		return c.listWithJavaNodes(ctx, s)
	}
	if c.Values {
		return &console.Problem{Saw: "--values without --java", Do: "lateral get REGION KEY prints the value of one key; for the values on Java nodes, run lateral keys REGION --java --values"}
	}
	if c.Removed {
		return c.listJavaRemovals(ctx, s)
	}
	rep, err := c.Do(ctx, cache.Command{Op: cache.Keys, Region: c.Region, Pattern: c.Pattern})
	if err != nil {
		return err
	}
	// Filter by --group, and collect the keys in the JSON form or the text form.
	shown, lines := []web.Key{}, make([]string, 0, len(rep.Keys))
	for _, k := range rep.Keys {
		group, name, grouped := cache.SplitGroup(k)
		switch {
		case c.Group != "" && (!grouped || group != c.Group):
		case c.JSON:
			shown = append(shown, web.KeyOf(k))
		case c.Group == "":
			lines = append(lines, cache.KeyText(k))
		default:
			lines = append(lines, name)
		}
	}
	if c.JSON {
		return s.Out.JSON(web.Keys{Region: c.Region, Keys: shown})
	}
	slices.Sort(lines)
	w := bufio.NewWriter(s.Out)
	for _, l := range lines {
		if !c.Raw {
			l = s.Out.Text(l)
		}
		w.WriteString(l + "\n")
	}
	return w.Flush()
}

// listJavaRemovals prints the keys that Java nodes have invalidated.
func (c *keysCmd) listJavaRemovals(ctx context.Context, s *console.Streams) error {
	list, err := inspect.Send(ctx, &c.Selector, cache.Command{Region: c.Region},
		func(client *web.Client, ctx context.Context, cmd cache.Command) ([]cache.JavaRemoval, error) {
			return client.JavaRemovals(ctx, cmd.Region, c.Pattern)
		})
	if err != nil {
		return err
	}
	t := &console.Table{Head: []string{"time", "from", "key"}}
	for _, r := range list {
		t.Add(r.At.Local().Format(time.DateTime), r.From, r.KeyName.String())
	}
	return s.Out.Result(c.JSON, list, func() { s.Out.Table("", t) })
}

// keyHolders is the JSON output of lateral keys --java.
type keyHolders struct {
	Region string         `json:"region"`
	Keys   []web.Key      `json:"keys"` // held by the service itself
	Java   []web.JavaHeld `json:"java"`
}

// listWithJavaNodes implements --java: it prints the keys held by this service and by the Java
// nodes that share the region.
func (c *keysCmd) listWithJavaNodes(ctx context.Context, s *console.Streams) error {
	node, region, err := c.Pick(ctx, c.Region)
	if err != nil {
		return err
	}
	client := node.Client
	defer client.Close()
	c.Region = region
	ctx, cancel := context.WithTimeout(ctx, inspect.MembersTimeout)
	defer cancel()
	java, err := client.AskJava(ctx, c.Region, c.Pattern, c.Values)
	if err != nil {
		return err
	}
	own, err := client.Do(ctx, cache.Command{Op: cache.Keys, Origin: cache.LocalOnly, Region: c.Region, Pattern: c.Pattern})
	if err != nil {
		return err
	}
	all := keyHolders{Region: c.Region, Keys: []web.Key{}, Java: java}
	for _, k := range own.Keys {
		all.Keys = append(all.Keys, web.KeyOf(k))
	}
	err = s.Out.Result(c.JSON, all, func() { printHolders(s.Out, client.Service, &all, c.Values) })
	// The list is incomplete if a Java node did not answer.
	if err == nil && slices.ContainsFunc(java, func(h web.JavaHeld) bool { return h.Error != "" }) {
		err = console.Exit(2)
	}
	return err
}

// printHolders prints a table of keys with the nodes that hold each key.
func printHolders(s *console.Screen, service string, all *keyHolders, values bool) {
	held := map[string][]string{}
	for _, k := range all.Keys {
		held[keyLine(k)] = append(held[keyLine(k)], service)
	}
	texts := map[string]map[string]string{} // key → node → value
	for _, h := range all.Java {
		for i, k := range h.Keys {
			held[keyLine(k)] = append(held[keyLine(k)], h.Addr)
			if values && i < len(h.Elements) {
				if texts[keyLine(k)] == nil {
					texts[keyLine(k)] = map[string]string{}
				}
				texts[keyLine(k)][h.Addr] = valuePreview(h.Elements[i])
			}
		}
	}
	t := &console.Table{Head: []string{"key", "held by"}}
	if values {
		t.Head = append(t.Head, "value")
	}
	// Print one row per key, or with --values one row per key and node.
	for _, k := range slices.Sorted(maps.Keys(held)) {
		if !values {
			t.Add(k, strings.Join(held[k], ", "))
			continue
		}
		for _, node := range held[k] {
			t.Add(k, node, texts[k][node])
		}
	}
	s.Table("", t)
	if len(all.Java) == 0 {
		s.Printf("no Java node shares the region; lateral mesh shows those that are known\n")
	}
	for _, h := range all.Java {
		if h.Error != "" {
			s.Printf("%s\n", s.Paint(console.Yellow, fmt.Sprintf("%s (%s) could not be asked: %s", h.Addr, h.Generation, h.Error)))
		}
	}
}

func keyLine(k web.Key) string {
	if k.Group != "" {
		return console.Printable(k.Group + "/" + k.Key)
	}
	return console.Printable(k.Key)
}

// valuePreview returns the first line of a value's text, cut to 60 characters.
func valuePreview(e web.Element) string {
	v, err := e.Content()
	if err != nil {
		return err.Error()
	}
	text, _, more := strings.Cut(jcs.Tree(v), "\n")
	if r := []rune(text); len(r) > 60 {
		text, more = string(r[:60]), true
	}
	if more {
		text += " …"
	}
	return console.Printable(text)
}
