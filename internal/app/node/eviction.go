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
	"lateral/internal/db/order"
	"lateral/internal/db/order/view"
	"lateral/internal/db/shared"
	"lateral/internal/storage/eviction"
)

// The copies of a database must evict alike, so the flags about eviction are published among the shared settings. The
// primary's replace those of other hosts, and a host withdraws what it no longer has. CONFIG SET overrides them all.
//
// An ephemeral host comes and goes, so it publishes only as the primary, which it becomes only among ephemeral hosts.
// The next primary withdraws those flags when that host has left.

// A publishedFlag is the value of an entry with shared.FlagPrefix.
type publishedFlag struct {
	cache.Setting
	Host      view.HostID `json:"host"`
	Ephemeral bool        `json:"ephemeral,omitempty"`
}

type evictionState struct {
	reviewed atomic.Bool // this host has published what it may, so the flags of others count before its own
	passive  atomic.Bool // it may publish nothing, so its own flags do not count
	mu       sync.Mutex  // held while rules are derived and set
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
	all := map[string]cache.Setting{}
	for name, f := range n.publishedFlags() {
		all[name] = f.Setting
	}
	reviewed, passive := n.eviction.reviewed.Load(), n.eviction.passive.Load()
	for name, own := range n.ccf.Directives {
		published, exists := all[name]
		if !reviewed || published.Value == own.Value || (!exists && !passive) {
			all[name] = own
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
		switch databases, used := n.databasesOf(m.Name()); {
		case m.isLight():
			m.Table().SetRule(lightRule(settings.Rule(databases...)))
		case used:
			m.Table().SetRule(settings.Rule(databases...))
		}
		m.reviewProtection()
		if b := m.Backing(); b != nil {
			b.RuleChanged()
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
		var retry <-chan time.Time
		if o.IsLight() {
			n.noteFlagsReviewed(true)
		}
		if o.Reads.Current() {
			if err := n.reviewFlags(ctx, o); err != nil {
				n.log.Debug("the flags about eviction are not published yet", "error", err)
				retry = time.After(time.Second)
			}
		}
		select {
		case <-ctx.Done():
		case <-reviewed:
		case <-changed:
		case <-retry:
		}
	}
}

// publishTimeout bounds one attempt, which waits for the disks of all hosts.
const publishTimeout = 10 * time.Second

func (n *Node) reviewFlags(ctx context.Context, o *order.Order) error {
	if len(n.flagChanges(o)) > 0 {
		ctx, cancel := context.WithTimeout(ctx, publishTimeout)
		defer cancel()
		err := n.shared.Change(ctx, func() ([]shared.Entry, error) { return n.flagChanges(o), nil })
		if err != nil {
			return err
		}
	}
	n.noteFlagsReviewed(o.View().Host(o.Self()).Ephemeral && !o.Acts())
	return nil
}

func (n *Node) noteFlagsReviewed(passive bool) {
	wasPassive, wasReviewed := n.eviction.passive.Swap(passive), n.eviction.reviewed.Swap(true)
	if passive != wasPassive || !wasReviewed {
		n.applyEviction(n.regions.memories()...)
	}
}

// flagChanges returns what this host has to publish or to withdraw.
func (n *Node) flagChanges(o *order.Order) (entries []shared.Entry) {
	v, primary, published := o.View(), o.Acts(), n.publishedFlags()
	self := v.Host(o.Self())
	for name, f := range published {
		_, has := n.ccf.Directives[name]
		withdrawn := f.Host == self.ID && !has
		abandoned := primary && f.Ephemeral && v.Host(f.Host).ID != f.Host
		if withdrawn || abandoned {
			delete(published, name)
		}
		if (withdrawn || abandoned) && !has {
			entries = append(entries, shared.Entry{Name: shared.FlagPrefix + name, Unset: true})
		}
	}
	for name, own := range n.ccf.Directives {
		f, exists := published[name]
		counts := primary || f.Host == self.ID || (!exists && !self.Ephemeral)
		if eviction.IsSetting(name) && counts && (!exists || own.Value != f.Value) {
			own.Where += " on " + n.host
			text, _ := json.Marshal(publishedFlag{own, self.ID, self.Ephemeral}) // strings and numbers cannot fail
			entries = append(entries, shared.Entry{Name: shared.FlagPrefix + name, Value: string(text)})
		}
	}
	return entries
}

// usesInterval is how long reads are collected for the peers.
const usesInterval = 2 * time.Millisecond

// lightUsesInterval takes its place on a light host, of which there may be hundreds.
const lightUsesInterval = 250 * time.Millisecond

// sendUses runs until ctx ends.
func (n *Node) sendUses(ctx context.Context) {
	var uses []byte
	interval := usesInterval
	if n.isLight() {
		interval = lightUsesInterval
	}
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
		sleep.For(ctx, interval)
	}
}
