// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/evictionflags"
	"lateral/internal/db/membership"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/setting"
	"lateral/internal/storage/vfs"
)

// Shared returns the settings that all hosts share. On a node without databases, they apply to this
// node only.
func (n *Node) Shared() *settingstore.Store { return n.shared }

// openShared loads the shared settings from the data directory. It fails if the file cannot be
// read, because the node might otherwise serve clients without its password.
func (n *Node) openShared() error {
	c := settingstore.Config{
		Proposes: n.awaitsFounding, AwaitsCluster: n.awaitsCluster, Primary: n.primaryProcess,
		Admit: n.awaitCurrentHosts, Ask: n.askForLock, Confirm: n.confirmShared, Replicate: n.replicateShared,
	}
	if n.local.DataLock != nil {
		path := filepath.Join(n.local.DataDir(), membership.SharedFile)
		var err error
		c.Entries, err = membership.ReadShared(n.local.FS, n.local.DataDir())
		if errors.Is(err, fs.ErrPermission) {
			return fmt.Errorf("%w: %w", nodeenv.ErrStateDir, err)
		}
		if err != nil {
			return fmt.Errorf("%s: %w; without this file the host uses the settings of the other hosts, or else its flags", path, err)
		}
		n.local.ReadDataFile(membership.SharedFile) // the file may never change, and must still be repaired
		c.Save = func(file []byte) error { return n.local.WriteDataFile(membership.SharedFile, file, vfs.ReplaceFile) }
	}
	n.shared = settingstore.New(c)
	n.eviction = evictionflags.Eviction{Process: &n.local, Shared: n.shared, Changed: n.applyRules}
	n.shared.Watch(func(settingstore.Change) { n.applyRules() })
	return nil
}

// awaitCurrentHosts waits until all in-sync replicas have received everything that the primary has
// sent so far.
func (n *Node) awaitCurrentHosts(ctx context.Context) error {
	e := n.orderedEndpoint()
	switch {
	case e == nil:
		return nil
	case e.hosts.IsUnadmitted() && len(n.dbs.Databases()) > 0, e.hosts.IsRemoved():
		return errors.New(e.replicator.Unready())
	case !e.replicator.HasView():
		return nil
	}
	err := e.replicator.Calls.Barrier(ctx)
	e.gossip.JoinPrimarysBranch()
	return err
}

func (n *Node) primaryProcess() cache.NodeID { return n.Replicator().View().Epoch().Process }

// askForLock sends a request about the shared settings to the primary, and returns the reply. It
// returns nil, nil if the cluster has no view yet.
func (n *Node) askForLock(ctx context.Context, request []byte) ([]byte, error) {
	o := n.Replicator()
	if o == nil || !o.HasView() {
		return nil, nil
	}
	return o.Calls.Do(ctx, replication.Settings, request)
}

// confirmShared waits until the other hosts have received this host's changes to the shared
// settings.
func (n *Node) confirmShared(ctx context.Context) error {
	e := n.orderedEndpoint()
	if e == nil {
		return nil
	}
	if err := e.gossip.Confirm(ctx); err != nil {
		return err
	}
	return n.awaitCurrentHosts(ctx) // an in-sync replica may have no direct link to this host
}

// replicateShared waits until this host's changes to the shared settings are in force on all hosts
// that serve clients. One disk that cannot store them is no error, because the status reports it.
func (n *Node) replicateShared(ctx context.Context) error {
	e := n.orderedEndpoint()
	if e == nil {
		return n.shared.SaveAlone()
	}
	err := e.gossip.Replicate(ctx)
	return cmp.Or(n.awaitCurrentHosts(ctx), err)
}

// runSharedSettings runs until ctx ends. It decides whether the settings that this host had before
// joining are kept (see settleProposals), and saves the changes that no caller is waiting for. A
// failed save is retried every second.
func (n *Node) runSharedSettings(ctx context.Context) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { n.shared.FinishAbandoned(ctx) })
	if e := n.orderedEndpoint(); e != nil {
		tasks.Go(func() { e.gossip.FollowViews(ctx, e.replicator.Changed) })
	}
	changed, stop := n.shared.Changes()
	defer stop()
	var retry <-chan time.Time
	var reported []string
	for ctx.Err() == nil {
		viewChanged := n.settleProposals()
		reported = n.logReplaced(reported)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-viewChanged:
		case <-retry:
		}
		err := n.shared.Save()
		if err == nil {
			retry = nil
			continue
		}
		if retry == nil {
			n.local.Log.Warn("the shared settings cannot be stored; retrying", "error", err)
		}
		retry = time.After(time.Second)
	}
}

// Directives returns the Redis directives of the node's configuration.
func (n *Node) Directives() map[string]cache.Setting { return n.local.CCF.Directives }

// ReportSettings sends this host's settings to the other hosts, which compare them with their own.
// logins lists the passwords and users of this host that have no effect.
func (n *Node) ReportSettings(settings map[string]cache.Setting, logins []cache.Override) {
	n.overriddenLogins.Store(&logins)
	if e := n.orderedEndpoint(); e != nil {
		e.gossip.Report(settings)
	}
}

// overridden returns the flags and configuration lines of this host that have no effect, because
// the cluster's settings replace them.
func (n *Node) overridden() []cache.Override {
	chosen := n.Eviction()
	for name, value := range n.shared.All(settingstore.ConfigPrefix) {
		chosen[name] = cache.Setting{Value: value, Where: settingstore.Source}
	}
	list := setting.Overridden(n.local.CCF.Directives, chosen)
	if logins := n.overriddenLogins.Load(); logins != nil {
		list = append(list, *logins...)
	}
	return list
}

// Eviction returns the eviction settings that are in effect, omitting those that were left at their
// default.
func (n *Node) Eviction() map[string]cache.Setting { return n.eviction.Settings() }

// The functions below decide what happens to the settings that a host had before it joined a
// cluster, called its proposals. Package settingstore describes the rules.

// awaitsCluster reports whether this host was invited to a cluster and has no view yet.
func (n *Node) awaitsCluster() bool {
	e := n.orderedEndpoint()
	return e != nil && len(e.c.InvitedBy) > 0 && !e.replicator.HasView()
}

// awaitsFounding reports whether this host was invited to a cluster that has not been founded yet.
func (n *Node) awaitsFounding() bool {
	if !n.awaitsCluster() {
		return false
	}
	obstacle, _ := n.orderedEndpoint().hosts.WhyUnadmitted()
	return obstacle == cache.ObstacleFounding
}

// settleProposals decides about the settings that this host had before it joined. They become the
// cluster's settings if the host took part in founding the cluster, and are withdrawn otherwise. If
// the host has no view yet, the returned channel signals when to try again.
func (n *Node) settleProposals() (again <-chan struct{}) {
	e := n.orderedEndpoint()
	if brought, _ := n.shared.ProposedSettings(); len(brought) == 0 || e == nil {
		return nil
	}
	again = e.replicator.Changed()
	v := e.replicator.View()
	if v == nil {
		return again
	}
	first := v.Epochs[0]
	isFounder := first.First == 1 && (first.Process == n.local.Clock.Node || e.gossip.WaitedWith(first.Process))
	if isFounder {
		n.shared.AdoptProposals()
	} else {
		n.shared.WithdrawProposals()
	}
	n.registry.Founding.Settled.Store(true)
	return nil
}

// logReplaced warns about each setting that this host had before it joined, and that the cluster's
// settings have replaced. It skips the names in its argument, which were logged earlier, and
// returns that list with the new names added.
func (n *Node) logReplaced(reported []string) []string {
	_, replaced := n.shared.ProposedSettings()
	replaced = slices.DeleteFunc(replaced, func(name string) bool { return slices.Contains(reported, name) })
	if len(replaced) > 0 {
		n.local.Log.Warn("the cluster's settings replace some settings that this host had before it joined", "settings", strings.Join(replaced, ", "))
	}
	return append(reported, replaced...)
}

func (n *Node) broughtSettings() *cache.BroughtSettings {
	settled := n.registry.Founding.Settled.Load()
	all, replaced := n.shared.ProposedSettings()
	if len(all) == 0 {
		return nil
	}
	return &cache.BroughtSettings{Names: all, Pending: !settled, Replaced: replaced, OwnPassword: n.shared.IsProposed(settingstore.Password)}
}
