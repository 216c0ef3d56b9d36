// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/console"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/sleep"
	"lateral/internal/ops/inspect"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/importer"

	"golang.org/x/sync/errgroup"

	"lateral/internal/cluster/nodeenv"
	"lateral/internal/redis/setting"
)

// On its first start, a service imports the data files that Redis would load, without modifying
// them. Redis clients wait until the import is done.
//
// A marker file next to the data directory records that the import is still pending, so that it is
// repeated if the start fails or is killed. Once the import has begun, the marker contains the name
// of the file. A non-empty marker therefore means that the service's keys come from an unfinished
// import.

// findRedisData chooses the Redis data file to import: an AOF manifest, an append-only file of
// Redis 6, or an RDB snapshot. It adds a finding that says whether the file will be loaded.
func (o *Options) findRedisData() {
	s := o.redis
	// Like Redis, prefer the append-only files if appendonly is set.
	candidates := append([]string{s.Snapshot}, s.AOF...)
	if s.AppendOnly {
		candidates = append(candidates[1:], s.Snapshot)
	}
	// Keep a path that this user may not access, so that the warning below can mention it.
	found := slices.DeleteFunc(candidates, func(path string) bool {
		_, err := os.Stat(path)
		return err != nil && !errors.Is(err, fs.ErrPermission)
	})
	if len(found) == 0 {
		return
	}
	f := ccf.Finding{File: found[0], Severity: ccf.Note}
	dir, _ := o.dirForData()
	switch {
	case o.hasDataIn(dir) && !exists(o.loadMarker()):
		f.Saw, f.Do = "Redis's data is not loaded, because the service already has data", "lateral import "+s.Snapshot+" adds a snapshot"
	case !exists(found[0]):
		f.File, f.Severity = s.Dir, ccf.Warning
		f.Saw, f.Do = "this user is not allowed to look for Redis's data here", "once the service is running: sudo lateral import "+s.Snapshot
	case found[0] != s.Snapshot && s.Has("appendonly") && !s.AppendOnly:
		f.Severity, f.Saw = ccf.Warning, "Redis's data is not loaded, because appendonly is no"
	case found[0] == s.Snapshot && len(found) > 1:
		o.redisData = found[0]
		f.Severity, f.Saw, f.Do = ccf.Warning, "the first start loads this snapshot, though "+found[1]+" may be newer", "to load the newer data, set appendonly yes"
	default:
		o.redisData, f.Saw = found[0], "the first start loads Redis's data"
	}
	o.findings = append(o.findings, f)
	if o.redisData != "" && s.Get(setting.ClusterEnabled).Text == "yes" {
		o.findings = append(o.findings, ccf.Finding{File: o.redisData, Severity: ccf.Warning, Saw: "with cluster-enabled, this file may hold only one shard of a Redis Cluster",
			Why: "the keys of the other shards would be missing", Do: "add the snapshot of each other master with lateral import"})
	}
}

func (o *Options) loadMarker() string {
	dir, _ := o.dirForData()
	return nodeenv.DataDir(dir, cmp.Or(o.Service, DefaultName)) + ".loading"
}

// prepareRedisData creates or removes the marker file. It must run before the data directory is
// created. It fails if an earlier import was interrupted and this start would not repeat it.
func (v *service) prepareRedisData() error {
	o := v.options
	if o.Witness || o.Light || len(v.clients.addresses) == 0 {
		o.redisData = ""
	}
	begun, _ := os.ReadFile(o.loadMarker())
	v.loadsRedisData.Store(o.redisData != "")
	switch {
	case len(begun) > 0 && o.redisData == "":
		return &console.Problem{Saw: "loading " + string(begun) + " was interrupted", Why: "the service has only some of the keys",
			Do: "start with the same flags again; or to start empty, remove " + o.loadMarker() + " and " + strings.TrimSuffix(o.loadMarker(), ".loading")}
	case len(begun) > 0:
		return nil
	case o.redisData == "":
		os.Remove(o.loadMarker())
		return nil
	}
	return v.markLoad("")
}

func (v *service) markLoad(content string) error {
	if !nodeenv.Persists(v.config) {
		return nil
	}
	path := v.options.loadMarker()
	if err := (vfs.OS{}).MkdirAll(filepath.Dir(path)); err != nil {
		return stateDirProblem(err)
	}
	return vfs.ReplaceFile(vfs.OS{}, path, []byte(content))
}

// loadRedisData imports the Redis data file, and returns when clients may be served.
func (v *service) loadRedisData(ctx context.Context) error {
	o := v.options
	for !v.mayImport() && ctx.Err() == nil {
		sleep.For(ctx, 20*time.Millisecond)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	// Skip the import if another host is the primary, or if there are keys that are not from an
	// interrupted import.
	begun, _ := os.ReadFile(o.loadMarker())
	st := v.node.Status()
	hasKeys := slices.ContainsFunc(st.Regions, func(r cache.RegionStatus) bool { return r.Elements > 0 })
	if (st.Order != nil && !st.Order.IsPrimary) || (hasKeys && len(begun) == 0) {
		v.log.Warn("Redis's data is not loaded, because the host has joined a cluster; lateral import adds a snapshot", "file", o.redisData)
		return v.unmarkLoad()
	}
	if err := v.markLoad(o.redisData); err != nil {
		return err
	}
	v.log.Info("loading Redis's data; clients wait", "file", o.redisData)
	result, err := v.importRedisData(ctx, len(begun) > 0)
	if err != nil {
		// If no key was written, the service holds no partial data, so empty the marker again.
		if !result.Changed && len(begun) == 0 {
			v.markLoad("")
		}
		return redisDataProblem(o.redisData, err)
	}
	// The imported keys must be on disk before the marker is removed.
	if err := node.OfNode(v.node).SyncFiles(ctx); err != nil {
		return err
	}
	v.log.Info("Redis's data is loaded, and its files are unchanged", "file", o.redisData, "keys", result.Keys, "commands", result.Commands)
	return v.unmarkLoad()
}

// mayImport reports whether the node can accept the import. That includes a node that is unready
// only because an earlier import was interrupted.
func (v *service) mayImport() bool {
	if o := node.OfNode(v.node).Replicator(); o != nil && o.HasView() {
		return o.Reads.HasLease() || o.IsLight()
	}
	begun, _ := os.ReadFile(v.options.loadMarker())
	return v.node.Ready() == nil || (len(begun) > 0 && node.OfNode(v.node).Replicator() == nil)
}

// unmarkLoad removes the marker file durably. Otherwise a power failure could bring the marker
// back, and the next start would replace newer writes with Redis's data.
func (v *service) unmarkLoad() error {
	path := v.options.loadMarker()
	if !exists(path) {
		return nil
	}
	return errors.Join(os.Remove(path), vfs.OS{}.SyncDir(filepath.Dir(path)))
}

func redisDataProblem(file string, err error) error {
	p := &console.Problem{Saw: file + " cannot be loaded: " + err.Error(), Why: "clients would miss its keys", Err: err,
		Do: "move Redis's files away to start without them; lateral import redis://HOST:PORT copies a running Redis"}
	if advice, ok := errors.AsType[*importer.Error](err); ok && advice.Do != "" {
		p.Do = advice.Do + "; or " + p.Do
	}
	return p
}

func (v *service) importRedisData(ctx context.Context, again bool) (result importer.Result, err error) {
	o := v.options
	c := importer.Config{Evict: o.redis.MaxMemory > 0 || o.redis.Has(eviction.PolicyName), Progress: func(importer.Progress) {},
		Note: func(text string) { v.log.Warn("Redis's data", "notes", text) }}
	if nodeenv.Persists(v.config) {
		c.TempDir = filepath.Dir(o.loadMarker())
	}
	if again {
		c.Existing = importer.Flush
	}
	c.Target, err = new(net.Dialer).DialContext(ctx, "unix", inspect.RESPSocket(o.RuntimeDir, o.Service))
	if err != nil {
		return result, err
	}
	defer c.Target.Close()
	if o.redisData != o.redis.Snapshot {
		return importer.AppendOnly(ctx, c, o.redisData)
	}
	f, err := os.Open(o.redisData)
	if err != nil {
		return result, err
	}
	defer f.Close()
	return importer.File(ctx, c, f)
}

// A pausedListener leaves connections in the listen backlog until released is closed.
type pausedListener struct {
	net.Listener
	released, stopped <-chan struct{}
}

func (l pausedListener) Accept() (net.Conn, error) {
	select {
	case <-l.released:
		return l.Listener.Accept()
	case <-l.stopped:
		return nil, net.ErrClosed
	}
}

// holdForRedisData starts the import, if one is pending, and replaces the listeners with wrappers
// that accept no connections until it has succeeded.
func (v *service) holdForRedisData(ctx context.Context, g *errgroup.Group, listeners []net.Listener) {
	if !v.loadsRedisData.Load() {
		return
	}
	released := make(chan struct{})
	for i, ln := range listeners {
		listeners[i] = pausedListener{ln, released, ctx.Done()}
	}
	g.Go(func() error {
		err := v.loadRedisData(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			close(released)
			v.loadsRedisData.Store(false)
		}
		return err
	})
}
