// SPDX-License-Identifier: Apache-2.0

// Package evictionflags gives all hosts the same settings about eviction, whatever flags each was started with.
package evictionflags

import (
	"context"
	"encoding/json"
	"maps"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/local"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/view"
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

// An Eviction publishes the flags of one host, and knows which count.
type Eviction struct {
	Process *local.Process
	Shared  *shared.Store
	Changed func() // is called when the host's own flags begin or cease to count

	reconciled atomic.Bool // this host has published what it may, so the flags of others count before its own
	passive    atomic.Bool // it may publish nothing, so its own flags do not count
}

func (p *Eviction) publishedFlags() map[string]publishedFlag {
	flags := map[string]publishedFlag{}
	for name, text := range p.Shared.All(shared.FlagPrefix) {
		var f publishedFlag
		if err := json.Unmarshal([]byte(text), &f); err == nil {
			flags[name] = f
		}
	}
	return flags
}

// Settings returns the settings of package eviction that are in force and have no default.
func (p *Eviction) Settings() map[string]cache.Setting {
	all := map[string]cache.Setting{}
	for name, f := range p.publishedFlags() {
		all[name] = f.Setting
	}
	reconciled, passive := p.reconciled.Load(), p.passive.Load()
	for name, own := range p.Process.CCF.Directives {
		published, exists := all[name]
		if !reconciled || published.Value == own.Value || (!exists && !passive) {
			all[name] = own
		}
	}
	for name, value := range p.Shared.All(shared.ConfigPrefix) {
		all[name] = cache.Setting{Value: value, Where: shared.Source}
	}
	maps.DeleteFunc(all, func(name string, _ cache.Setting) bool { return !eviction.IsSetting(name) })
	return all
}

// PublishFlags runs until ctx ends.
func (p *Eviction) PublishFlags(ctx context.Context, o *replication.Replicator) {
	changed, stop := p.Shared.Changes()
	defer stop()
	for o != nil && ctx.Err() == nil {
		reconciled := o.Changed()
		var retry <-chan time.Time
		if o.IsLight() {
			p.noteFlagsReconciled(true)
		}
		if o.Reads.Current() {
			if err := p.reconcileFlags(ctx, o); err != nil {
				p.Process.Log.Debug("the flags about eviction are not published yet", "error", err)
				retry = time.After(time.Second)
			}
		}
		select {
		case <-ctx.Done():
		case <-reconciled:
		case <-changed:
		case <-retry:
		}
	}
}

func (p *Eviction) reconcileFlags(ctx context.Context, o *replication.Replicator) error {
	if len(p.flagChanges(o)) > 0 {
		ctx, cancel := context.WithTimeout(ctx, shared.ChangeTimeout)
		defer cancel()
		err := p.Shared.Change(ctx, func() ([]shared.Entry, error) { return p.flagChanges(o), nil })
		if err != nil {
			return err
		}
	}
	p.noteFlagsReconciled(o.View().Host(o.Self()).Ephemeral && !o.Acts())
	return nil
}

func (p *Eviction) noteFlagsReconciled(passive bool) {
	wasPassive, wasReconciled := p.passive.Swap(passive), p.reconciled.Swap(true)
	if passive != wasPassive || !wasReconciled {
		p.Changed()
	}
}

// flagChanges returns what this host has to publish or to withdraw.
func (p *Eviction) flagChanges(o *replication.Replicator) (entries []shared.Entry) {
	v, primary, published := o.View(), o.Acts(), p.publishedFlags()
	self := v.Host(o.Self())
	for name, f := range published {
		_, has := p.Process.CCF.Directives[name]
		withdrawn := f.Host == self.ID && !has
		abandoned := primary && f.Ephemeral && v.Host(f.Host).ID != f.Host
		if withdrawn || abandoned {
			delete(published, name)
		}
		if (withdrawn || abandoned) && !has {
			entries = append(entries, shared.Entry{Name: shared.FlagPrefix + name, Unset: true})
		}
	}
	for name, own := range p.Process.CCF.Directives {
		f, exists := published[name]
		counts := primary || f.Host == self.ID || (!exists && !self.Ephemeral)
		if eviction.IsSetting(name) && counts && (!exists || own.Value != f.Value) {
			own.Where += " on " + p.Process.Host
			text, _ := json.Marshal(publishedFlag{own, self.ID, self.Ephemeral}) // strings and numbers cannot fail
			entries = append(entries, shared.Entry{Name: shared.FlagPrefix + name, Value: string(text)})
		}
	}
	return entries
}
