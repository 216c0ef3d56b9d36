// SPDX-License-Identifier: Apache-2.0

// Package evictionflags gives all hosts the same eviction settings, whatever flags each host was
// started with.
package evictionflags

import (
	"context"
	"encoding/json"
	"maps"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/view"
	"lateral/internal/db/settingstore"
	"lateral/internal/storage/eviction"
)

// All replicas of a database must evict in the same way, so hosts publish their eviction flags in
// the shared settings. The primary's flags replace those of other hosts, and a host withdraws a
// flag that it no longer has. CONFIG SET overrides all flags.
//
// An ephemeral host may disappear at any time, so it publishes its flags only while it is the
// primary, which happens only if there are just ephemeral hosts. After it has left, the next
// primary withdraws its flags.

// A publishedFlag is the JSON value of a shared setting whose name begins with settingstore.FlagPrefix.
type publishedFlag struct {
	cache.Setting
	Host      view.HostID `json:"host"`
	Ephemeral bool        `json:"ephemeral,omitempty"`
}

// An Eviction publishes one host's eviction flags, and determines which settings are in force.
type Eviction struct {
	Process *nodeenv.Process
	Shared  *settingstore.Store
	Changed func() // called when this host's own flags may have started or stopped applying

	// reconciled is true once this host has published the flags that it may publish. Published
	// flags then take precedence over its own.
	reconciled atomic.Bool
	passive    atomic.Bool // this host may not publish, so its own flags do not apply
}

func (p *Eviction) publishedFlags() map[string]publishedFlag {
	flags := map[string]publishedFlag{}
	for name, text := range p.Shared.All(settingstore.FlagPrefix) {
		var f publishedFlag
		if err := json.Unmarshal([]byte(text), &f); err == nil {
			flags[name] = f
		}
	}
	return flags
}

// Settings returns the eviction settings that are in force and were set explicitly, by a flag or by
// CONFIG SET.
func (p *Eviction) Settings() map[string]cache.Setting {
	all := map[string]cache.Setting{}
	for name, f := range p.publishedFlags() {
		all[name] = f.Setting
	}
	reconciled, passive := p.reconciled.Load(), p.passive.Load()
	// This host's own flag applies until the host has had the chance to publish it. After that, it
	// applies only if it equals the published value, or if none is published and this host may
	// publish.
	for name, own := range p.Process.CCF.Directives {
		published, exists := all[name]
		if !reconciled || published.Value == own.Value || (!exists && !passive) {
			all[name] = own
		}
	}
	for name, value := range p.Shared.All(settingstore.ConfigPrefix) {
		all[name] = cache.Setting{Value: value, Where: settingstore.Source}
	}
	maps.DeleteFunc(all, func(name string, _ cache.Setting) bool { return !eviction.IsSetting(name) })
	return all
}

// PublishFlags keeps this host's published flags up to date until ctx is done. It reconciles them
// whenever the replicator's state or the shared settings change.
func (p *Eviction) PublishFlags(ctx context.Context, o *replication.Replicator) {
	changed, stop := p.Shared.Changes()
	defer stop()
	for o != nil && ctx.Err() == nil {
		reconciled := o.RoleChanged()
		var retry <-chan time.Time
		// A light host never publishes flags.
		if o.IsLight() {
			p.noteFlagsReconciled(true)
		}
		if o.Reads.HasLease() {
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
		ctx, cancel := context.WithTimeout(ctx, settingstore.ChangeTimeout)
		defer cancel()
		err := p.Shared.Change(ctx, func() ([]settingstore.Entry, error) { return p.flagChanges(o), nil })
		if err != nil {
			return err
		}
	}
	p.noteFlagsReconciled(o.View().Host(o.Self()).Ephemeral && !o.IsActivePrimary())
	return nil
}

func (p *Eviction) noteFlagsReconciled(passive bool) {
	wasPassive, wasReconciled := p.passive.Swap(passive), p.reconciled.Swap(true)
	if passive != wasPassive || !wasReconciled {
		p.Changed()
	}
}

// flagChanges returns the entries that this host has to publish or unset.
func (p *Eviction) flagChanges(o *replication.Replicator) (entries []settingstore.Entry) {
	v, primary, published := o.View(), o.IsActivePrimary(), p.publishedFlags()
	self := v.Host(o.Self())
	// Unset the flags that this host no longer has and, on the primary, the flags of ephemeral
	// hosts that have left.
	for name, f := range published {
		_, has := p.Process.CCF.Directives[name]
		withdrawn := f.Host == self.ID && !has
		abandoned := primary && f.Ephemeral && v.Host(f.Host).ID != f.Host
		if withdrawn || abandoned {
			delete(published, name)
		}
		if (withdrawn || abandoned) && !has {
			entries = append(entries, settingstore.Entry{Name: settingstore.FlagPrefix + name, Unset: true})
		}
	}
	// Publish this host's flags. The primary overrides any published value. Another host updates
	// only its own, or adds a missing one if it is not ephemeral.
	for name, own := range p.Process.CCF.Directives {
		f, exists := published[name]
		counts := primary || f.Host == self.ID || (!exists && !self.Ephemeral)
		if eviction.IsSetting(name) && counts && (!exists || own.Value != f.Value) {
			own.Where += " on " + p.Process.Host
			text, _ := json.Marshal(publishedFlag{own, self.ID, self.Ephemeral}) // strings and numbers cannot fail
			entries = append(entries, settingstore.Entry{Name: settingstore.FlagPrefix + name, Value: string(text)})
		}
	}
	return entries
}
