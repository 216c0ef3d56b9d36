// SPDX-License-Identifier: Apache-2.0

package tieradmin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/backing"
	"lateral/internal/db/localdb"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/storage/remote/masters"
	"lateral/internal/storage/store"
)

// This file holds the primary's part of turning the tier on and off. The primary publishes a tier
// from its ccf file as the cluster's setting, copies the keys to Valkey (stage Copying), and loads
// them back into memory (stage Returning).

// A tierWork holds the context in which the primary turns the tier on or off. It is replaced when
// the setting or the term changes.
type tierWork struct {
	t          *Cluster
	replicator *replication.Replicator
	term       *replication.Term
	state      *tierState
}

// RunStages completes any pending change of the tier, such as turning it on or off, whenever this
// host is the primary. It runs until ctx ends.
func (t *Cluster) RunStages(ctx context.Context) {
	o := t.Databases.Replicator
	for o != nil && ctx.Err() == nil {
		state := t.state.Load()
		var reconciled <-chan struct{}
		if state.tier != nil {
			reconciled = o.Changed()
		}
		if term := backing.CurrentTerm(o); term != nil && state.tier != nil {
			tierWork{t, o, term, state}.run(ctx)
			continue
		}
		select {
		case <-ctx.Done():
		case <-state.replaced.Done():
		case <-reconciled:
		}
	}
}

// run retries the current stage's work, such as copying the keys to Valkey, until it succeeds. It
// then keeps publishing the addresses of Valkey's nodes. It returns when the term ends or the
// setting is replaced.
func (w tierWork) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.term.Context(), cancel)()
	defer context.AfterFunc(w.state.replaced, cancel)()
	w.report(func(p *backing.Progress) { p.Keys, p.Waiting = 0, "" })
	backoff := sleep.Backoff{First: tierPoll, Limit: time.Second}
	for ctx.Err() == nil {
		err := w.step(ctx)
		if err == nil {
			break
		}
		w.report(func(p *backing.Progress) { p.Waiting = err.Error() })
		sleep.For(ctx, backoff.Next())
	}
	w.followNodes(ctx)
}

func (w tierWork) report(change func(*backing.Progress)) {
	t := w.t
	t.mu.Lock()
	defer t.mu.Unlock()
	change(&t.progress)
}

func (w tierWork) step(ctx context.Context) error {
	next := w.state.Setting
	switch {
	case w.state.text == "":
		next.Owner = newTierOwner()
		return w.t.publishTier(ctx, w.state, next)
	case next.Stage == backing.Copying:
		return w.endCopying(ctx)
	case next.Stage == backing.Returning:
		return w.endReturning(ctx)
	case next.Auxiliary == "":
		return nil
	}
	return errors.Join(backing.SetOwner(ctx, w.state.client, next.Owner), w.followFile(ctx))
}

// publishTier stores next as the shared setting. It returns localdb.ErrTierChanged if the setting
// has changed since the given state was applied.
func (t *Cluster) publishTier(ctx context.Context, from *tierState, next backing.Setting) error {
	// Detach from the caller's context. Applying the new setting cancels that context, which would
	// make a successful change look failed.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settingstore.ChangeTimeout)
	defer cancel()
	defer context.AfterFunc(t.Process.Life, cancel)()
	return t.Shared.Change(ctx, func() ([]settingstore.Entry, error) {
		if text, _ := t.Shared.Get(backing.SettingName); text != from.text {
			return nil, localdb.ErrTierChanged
		}
		return []settingstore.Entry{{Name: backing.SettingName, Value: next.Text()}}, nil
	})
}

// followFile updates the cluster's setting after the tier was edited in the primary's ccf file,
// provided that the edited server holds the same keys. An edit never takes the tier away from a
// database, since the database would lose its keys.
func (w tierWork) followFile(ctx context.Context) error {
	own, next := w.t.FileSetting, w.state.Setting
	if own.Stage == backing.Off {
		return nil
	}
	next.Server, next.Regions = own.Server, nil
	if own.Regions != nil && w.state.Regions != nil {
		next.Regions = maps.Clone(w.state.Regions)
		for _, name := range slices.Concat(slices.Collect(maps.Keys(own.Regions)), slices.Collect(maps.Keys(w.state.Regions))) {
			next.Regions[name] = own.Covers(name) || w.state.Covers(name)
		}
	}
	if next.Text() == w.state.text {
		return nil
	}
	if !next.Server.Equal(w.state.Server) {
		owner, err := w.t.ownerOfTier(ctx, next.Server)
		if err != nil {
			return err
		}
		if owner != next.Owner {
			w.t.Process.Log.Warn("the tier in the cache.ccf has no effect, because it lacks the cluster's keys; see lateral tier", "servers", next.Server.Servers)
			return nil
		}
	}
	return w.t.publishTier(ctx, w.state, next)
}

// databases returns the databases that use the cluster's tier.
func (w tierWork) databases() []*localdb.Database {
	return slices.DeleteFunc(slices.Clone(w.t.Databases.Databases()), func(m *localdb.Database) bool {
		b := m.Backed.Load()
		return b == nil || b.Tier() != w.state.tier
	})
}

// openStored opens every database that has keys in the tier, including those that this host has not
// used yet.
func (w tierWork) openStored(ctx context.Context) error {
	names, err := backing.Regions(ctx, w.state.client)
	for _, name := range names {
		w.t.openBacked(name)
	}
	return err
}

// checkHosts returns an error while another host has not applied the current stage or, during
// Copying, cannot reach the tier.
func (w tierWork) checkHosts() error {
	tiers := w.replicator.MemberList.Tiers()
	for _, name := range slices.Sorted(maps.Keys(tiers)) {
		switch t := tiers[name]; {
		case t.Name != w.state.Server.Name() || t.Evicts:
			return fmt.Errorf("%s has not applied the setting", textfmt.Host(name))
		case !t.Works && w.state.Stage == backing.Copying:
			return fmt.Errorf("%s cannot reach the tier", textfmt.Host(name))
		}
	}
	return nil
}

// endCopying waits until Valkey has all keys, checks that every host reaches it, and publishes the
// stage On.
func (w tierWork) endCopying(ctx context.Context) error {
	if err := checkKeySizes(w.databases()); err != nil {
		return err
	}
	w.report(func(p *backing.Progress) { p.Waiting = "" })
	for _, m := range w.databases() {
		b := m.Backing()
		if b == nil {
			return localdb.ErrTierChanged
		}
		if err := b.Sync(ctx); err != nil {
			return err
		}
	}
	if err := w.checkHosts(); err != nil {
		return err
	}
	if err := w.publishNodes(ctx); err != nil {
		return err
	}
	next := w.state.Setting
	next.Stage = backing.On
	return w.t.publishTier(ctx, w.state, next)
}

// checkKeySizes returns an error if a value is too large for the tier.
func checkKeySizes(databases []*localdb.Database) (err error) {
	for _, m := range databases {
		table := m.Keys.Table
		visit := func(e *store.Entry) {
			if int(e.Size())-len(e.Key()) > cache.MaxValue {
				err = fmt.Errorf("key %.100q of %s exceeds the tier's limit of 64 MiB", e.Key(), textfmt.Region(m.Keys.Name))
			}
		}
		table.Walk(visit, func() error {
			table.PaceWalk()
			return err
		})
	}
	return err
}

// endReturning loads all keys into memory and publishes the stage Off. If the keys do not fit, it
// goes back to On.
func (w tierWork) endReturning(ctx context.Context) error {
	if err := errors.Join(w.checkHosts(), w.t.checkAllCurrent()); err != nil {
		return err
	}
	next := w.state.Setting
	err := w.reload(ctx)
	if errors.Is(err, backing.ErrNoRoom) {
		next.Stage, next.Undone = backing.On, err.Error()
		return w.t.publishTier(ctx, w.state, next)
	}
	if err != nil {
		return err
	}
	w.awaitDisks(ctx)
	if err := w.t.checkAllCurrent(); err != nil {
		return err
	}
	databases := w.databases()
	if err := w.t.publishTier(ctx, w.state, backing.Setting{Stage: backing.Off, Forced: next.Forced}); err != nil {
		return err
	}
	// Compare each database with its replicas, since a replica may hold a key that the tier has
	// lost.
	for _, m := range databases {
		// A replica that differs gets a full sync. The same comparison also runs periodically.
		w.replicator.Comparisons.Compare(w.t.Process.Life, m.Keys.Name)
	}
	return nil
}

func (w tierWork) reload(ctx context.Context) error {
	w.report(func(p *backing.Progress) { p.Keys, p.Waiting = 0, "" })
	forced := w.state.Forced
	if err := w.openStored(ctx); err != nil && (!forced || !errors.Is(err, masters.ErrSkipped)) {
		return err
	}
	// A forced reload first gives every host a full sync from the primary. Each host caches
	// different keys, and may not have enough memory for the primary's keys on top of its own.
	if forced {
		if err := w.term.FullSyncAll(ctx); err != nil {
			return err
		}
	}
	progress := func(keys int) { w.report(func(p *backing.Progress) { p.Keys += keys }) }
	for _, m := range w.databases() {
		b := m.Backing()
		if b == nil {
			return localdb.ErrTierChanged
		}
		checkRoom := func() error { return w.t.Process.Limiter.CheckDatabaseWrite(m.Keys.Table.Role()) }
		if err := b.Reload(ctx, w.term, forced, checkRoom, progress); err != nil {
			return err
		}
	}
	if forced {
		return ctx.Err()
	}
	return w.state.tier.Verify(ctx)
}

// awaitDisks waits until the keys loaded from the tier are on the hosts' disks, so that no host
// restarts with the tier off but without those keys. Errors are ignored, since a failing disk is
// reported separately.
func (w tierWork) awaitDisks(ctx context.Context) {
	if w.t.Databases.Files == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, settingstore.ChangeTimeout)
	defer cancel()
	others := 0
	for _, h := range w.replicator.View().Hosts {
		if h.Current && !h.Witness && !h.Ephemeral && h.ID != w.replicator.Self() {
			others++
		}
	}
	w.replicator.AwaitSynced(ctx, true, others)
}

// checkAllCurrent returns an error if a host is not in sync. Once the tier is off, such a host
// could mistake its cached keys for the whole database.
func (t *Cluster) checkAllCurrent() error {
	for _, h := range t.Databases.Replicator.View().Hosts {
		if !h.Current && !h.Witness {
			return fmt.Errorf("%s is not an in-sync replica", textfmt.Host(h.Name))
		}
	}
	return nil
}
