// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/json"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/db/shared"
	"lateral/internal/storage/eviction"
)

// The copies of a database must evict alike, so the flags about eviction are published among the shared settings. The
// primary's replace those of other hosts, and a host withdraws what it no longer has. CONFIG SET overrides them all.

// A publishedFlag is the value of an entry with shared.FlagPrefix.
type publishedFlag struct {
	cache.Setting
	Host uint64 `json:"host"`
}

type evictionState struct {
	self atomic.Uint64 // this host's id, once it has been current
	mu   sync.Mutex    // held while rules are derived and set
}

func (n *Node) publishedFlags() map[string]publishedFlag {
	flags := map[string]publishedFlag{}
	for name, text := range n.shared.All(shared.FlagPrefix) {
		var f publishedFlag
		if err := json.Unmarshal([]byte(text), &f); err == nil {
			flags[name] = f
		}
	}
	return flags
}

// Eviction returns the settings of package eviction that are in force and have no default.
func (n *Node) Eviction() map[string]cache.Setting {
	all, self := map[string]cache.Setting{}, n.eviction.self.Load()
	maps.Copy(all, n.ccf.Directives)
	for name, f := range n.publishedFlags() {
		if _, own := all[name]; f.Host != self && (!own || self != 0) {
			all[name] = f.Setting
		}
	}
	for name, value := range n.shared.All(shared.ConfigPrefix) {
		all[name] = cache.Setting{Value: value, Where: shared.Source}
	}
	maps.DeleteFunc(all, func(name string, _ cache.Setting) bool { return !eviction.IsSetting(name) })
	return all
}

// applyEviction gives regions their rules. Those that Redis clients do not use keep the default.
func (n *Node) applyEviction(regions ...*memoryEngine) {
	n.eviction.mu.Lock()
	defer n.eviction.mu.Unlock()
	settings := eviction.Settings{}
	for name, s := range n.Eviction() {
		settings[name] = s.Value
	}
	for _, m := range regions {
		if databases, used := n.databasesOf(m.Name()); used {
			m.Table().SetRule(settings.Rule(databases...))
		}
	}
}

// databasesOf also works on a node without a listener, which may be the primary.
func (n *Node) databasesOf(region string) (numbers []int, used bool) {
	var names []string
	for _, d := range n.ccf.Databases {
		if d.Region == region {
			names = append(names, d.Name)
		}
	}
	if len(names) == 0 {
		settings, _ := n.ccf.Region(region)
		names = strings.Fields(strings.ReplaceAll(settings.RespMap, ",", " "))
	}
	if number, ok := strings.CutPrefix(region, ccf.DatabasePrefix); ok && len(names) == 0 {
		names = []string{number}
	}
	for _, name := range names {
		if number, err := strconv.Atoi(name); err == nil {
			numbers = append(numbers, number)
		}
	}
	return numbers, len(names) > 0
}

// publishFlags runs until ctx ends.
func (n *Node) publishFlags(ctx context.Context) {
	o := n.Order()
	changed, stop := n.sharedChanges()
	defer stop()
	for o != nil && ctx.Err() == nil {
		reviewed := o.Changed()
		if o.Current() {
			n.reviewFlags(uint64(o.Self()), o.Acts())
		}
		select {
		case <-ctx.Done():
		case <-reviewed:
		case <-changed:
		}
	}
}

func (n *Node) reviewFlags(self uint64, primary bool) {
	published := n.publishedFlags()
	var entries []shared.Entry
	for name, own := range n.ccf.Directives {
		f, exists := published[name]
		if eviction.IsSetting(name) && own.Value != f.Value && (!exists || primary || f.Host == self) {
			own.Where += " on " + n.host
			text, _ := json.Marshal(publishedFlag{own, self})
			entries = append(entries, shared.Entry{Name: shared.FlagPrefix + name, Value: string(text)})
		}
	}
	for name, f := range published {
		if _, has := n.ccf.Directives[name]; !has && f.Host == self {
			entries = append(entries, shared.Entry{Name: shared.FlagPrefix + name, Unset: true})
		}
	}
	if len(entries) > 0 {
		n.shared.Put(entries...) // if the store is full, the hosts differ, which is a condition of health
	}
	was := n.eviction.self.Swap(self)
	if was != self {
		n.applyEviction(n.regions.memories()...)
	}
}

// usesInterval is how long reads are collected for the peers.
const usesInterval = 2 * time.Millisecond

// sendUses runs until ctx ends.
func (n *Node) sendUses(ctx context.Context) {
	var uses []byte
	for {
		select {
		case <-ctx.Done():
			return
		case <-n.limiter.budget.Reported():
		}
		for _, m := range n.regions.memories() {
			uses = m.Table().TakeUses(uses[:0])
			if len(uses) == 0 {
				continue
			}
			for _, e := range m.endpoints {
				e.fetcher.SendUses(m.Name(), uses)
			}
		}
		sleep.For(ctx, usesInterval)
	}
}
