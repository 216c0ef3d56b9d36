// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/base/textfmt"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/keyloss"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/archiveclient"
	"lateral/internal/transfer/respclient"
)

// confirmRemoval applies the rule for destructive commands to lateral rm and lateral clear. The
// caller must call afterwards once the keys have been removed, which prints how to restore them.
func (g *keyGuard) confirmRemoval(ctx context.Context, s *console.Streams, o *inspect.Selector, cmd cache.Command) (afterwards func(), err error) {
	afterwards = func() {}
	// A command that names one key does exactly what it says.
	if cmd.Op == cache.Remove {
		return afterwards, nil
	}
	node, region, err := o.Pick(ctx, cmd.Region)
	if err != nil {
		return nil, err
	}
	service := &inspect.Selector{Locator: o.Locator, Service: node.Client.Service}
	// An RDB file has neither groups nor tags, so only a prefix or a whole database can be saved.
	_, unserved := os.Stat(inspect.RESPSocket(o.Dir(), service.Service))
	isDatabase := unserved == nil && slices.Contains(slices.Collect(maps.Values(node.Status.Databases)), region)
	// A local flush bypasses the log, so it makes no restore point.
	if isDatabase && node.Status.Order != nil && cmd.Origin == cache.LocalOnly && cmd.Op != cache.RemovePrefix {
		return afterwards, g.confirmLoss(ctx, s, "This removes keys from "+textfmt.Region(region)+" on this host only, and does not save them.")
	}
	if !isDatabase || cmd.Op == cache.RemoveGroup || cmd.Op == cache.RemoveTag {
		return afterwards, g.confirmLoss(ctx, s, removalEffects(&node.Status, region, cmd)...)
	}
	began := time.Now()
	outcome, err := g.protect(ctx, s, service, keyloss.Request{Removal: &keyloss.Removal{Region: region, Prefix: []byte(cmd.Key)}})
	switch {
	case outcome.Point != "":
		afterwards = func() { printRestore(s.Err, o, outcome, nil) }
	case cmd.Op == cache.RemoveAll && len(outcome.Effects) > 0 && outcome.NotKept == "":
		afterwards = func() {
			name := findFlush(ctx, service, region, began)
			if name == "" {
				s.Err.Printf("to undo this, look for the flush in the list of lateral restore, on a host with all keys\n")
				return
			}
			printUndo(s.Err, commandLine(o, "restore", name))
		}
	}
	return afterwards, err
}

// removalEffects describes a removal for which no keys can be saved. It returns nothing if no data
// is lost, as in a region that only caches what the application can load again.
func removalEffects(st *cache.Status, region string, cmd cache.Command) []string {
	i := slices.IndexFunc(st.Regions, func(r cache.RegionStatus) bool { return r.Region == region })
	if i < 0 || cmd.Origin == cache.LocalOnly {
		return nil
	}
	r := &st.Regions[i]
	if !coherence.Mode(r.Mode).Replicated() {
		return nil
	}
	keys := "all keys"
	switch cmd.Op {
	case cache.RemovePrefix:
		keys = fmt.Sprintf("all keys with the prefix %q", cmd.Key)
	case cache.RemoveGroup:
		keys = fmt.Sprintf("all keys of the group %q", cmd.Key)
	case cache.RemoveTag:
		keys = fmt.Sprintf("all keys with the tag %q", cmd.Key)
	}
	return []string{fmt.Sprintf("This removes %s from %s on all hosts. %s", keys, textfmt.Region(region), irreversible(""))}
}

// findFlush returns the name of the latest restore point that a flush of the region has made since
// the given time. It returns "" if it finds none, as on a light host, which cannot list them.
func findFlush(ctx context.Context, o *inspect.Selector, region string, since time.Time) string {
	raw, err := o.DialRESP(ctx)
	if err != nil {
		return ""
	}
	client := archiveclient.Client{Conn: respclient.New(raw, time.Minute)}
	defer client.Conn.Close()
	defer context.AfterFunc(ctx, client.Conn.Close)()
	entries, _, _ := client.List() // after an error, there are no entries
	for _, e := range entries {
		if e.Kind == archive.Flush && !e.Time.Before(since) && slices.Contains(e.Regions(), region) {
			return e.Name
		}
	}
	return ""
}
