// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"lateral/cache"
	"lateral/internal/db/order"
	"lateral/internal/db/shared"
	"lateral/internal/redis/setting"
	"lateral/internal/storage/vfs"
)

// SharedFile has the shared settings, in the directory of DataDir.
const SharedFile = "settings"

// Shared returns the settings that the hosts have in common. Without ordered regions they are the node's own.
func (n *Node) Shared() *shared.Store { return n.shared }

// openShared fails if the file cannot be read, because the node might serve without its password.
func (n *Node) openShared() error {
	c := shared.Config{Proposes: n.awaitsFounding, AwaitsCluster: n.awaitsCluster, Admit: n.awaitCurrentHosts, Ask: n.askForLock, Confirm: n.confirmShared}
	if n.dataLock != nil {
		path := filepath.Join(n.dataDir(), SharedFile)
		var err error
		c.Entries, err = ReadShared(n.fs, n.dataDir())
		if err != nil {
			return fmt.Errorf("%s: %w; without this file the host takes the settings of the others, or else those of its flags", path, err)
		}
		c.Save = func(file []byte) error { return vfs.ReplaceFile(n.fs, path, file) }
	}
	n.shared = shared.New(c)
	n.shared.Watch(func(shared.Change) { n.applyEviction(n.regions.memories()...) })
	return nil
}

// ReadShared returns the settings that a node has stored in its DataDir; none if there is no such file.
func ReadShared(files vfs.FS, dataDir string) ([]shared.Entry, error) {
	file, err := vfs.ReadFile(files, filepath.Join(dataDir, SharedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return shared.DecodeFile(file)
}

// awaitCurrentHosts returns when all current hosts have received what the primary has sent them so far.
func (n *Node) awaitCurrentHosts(ctx context.Context) error {
	e := n.orderedEndpoint()
	switch {
	case e == nil:
		return nil
	case e.isUnadmitted() && len(e.orderedRegions()) > 0, e.isRemoved():
		return errors.New(e.order.Unready())
	case !e.order.HasViews():
		return nil
	}
	return e.order.Calls.Barrier(ctx)
}

func (n *Node) askForLock(ctx context.Context, request []byte) ([]byte, error) {
	o := n.Order()
	if o == nil || !o.HasViews() {
		return nil, nil
	}
	return o.Calls.Do(ctx, order.Settings, request)
}

func (n *Node) confirmShared(ctx context.Context) error {
	e := n.orderedEndpoint()
	if e == nil {
		return nil
	}
	if err := e.gossip.Confirm(ctx); err != nil {
		return err
	}
	return n.awaitCurrentHosts(ctx) // one may have no link with this host
}

// keepShared settles the proposals, and stores the changes that no caller waits for, until ctx ends.
func (n *Node) keepShared(ctx context.Context) {
	changed, stop := n.sharedChanges()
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
			n.log.Warn("the shared settings cannot be stored; it is tried again", "error", err)
		}
		retry = time.After(time.Second)
	}
}

func (n *Node) sharedChanges() (_ <-chan struct{}, stop func()) {
	changed := make(chan struct{}, 1)
	return changed, n.shared.Watch(func(shared.Change) {
		select {
		case changed <- struct{}{}:
		default:
		}
	})
}

// Directives returns those of the node's ccf.Config.
func (n *Node) Directives() map[string]cache.Setting { return n.ccf.Directives }

// ReportSettings has the other hosts compare their settings with these. logins are the host's passwords and users that
// have no effect.
func (n *Node) ReportSettings(settings map[string]cache.Setting, logins []cache.Override) {
	n.overriddenLogins.Store(&logins)
	if e := n.orderedEndpoint(); e != nil {
		e.gossip.Report(settings)
	}
}

// overridden returns the flags and lines of this host that have no effect.
func (n *Node) overridden() []cache.Override {
	chosen := n.Eviction()
	for name, value := range n.shared.All(shared.ConfigPrefix) {
		chosen[name] = cache.Setting{Value: value, Where: shared.Source}
	}
	list := setting.Overridden(n.ccf.Directives, chosen)
	if logins := n.overriddenLogins.Load(); logins != nil {
		list = append(list, *logins...)
	}
	return list
}
