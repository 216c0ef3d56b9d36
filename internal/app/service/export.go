// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/membership"
	"lateral/internal/ops/health"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/resp"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/backup"
)

// DataFiles returns the names of the snapshots and logs in a node's data directory, or in a backup
// of that directory.
func DataFiles(dir string) (names []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if persist.IsDataFile(e.Name()) {
			names = append(names, e.Name())
		}
	}
	return names
}

// FilesDir returns where a service with these options keeps its data.
func (o *Options) FilesDir() (string, error) {
	dir, err := o.dirForData()
	return nodeenv.DataDir(dir, cmp.Or(o.Service, DefaultName)), err
}

// An Export converts the Redis databases in a data directory to an RDB file. It runs a standalone
// node on a temporary copy of the files, because starting a node modifies them.
type Export struct {
	Dir     string
	TempDir string
	Regions []ccf.Region // the regions whose RespMap settings to apply
}

// WriteRDB writes the RDB file. The notes in the summary describe any data that is missing from it.
func (x Export) WriteRDB(ctx context.Context, to io.Writer) (summary backup.Summary, err error) {
	// Start a node on a temporary copy of the files.
	state, err := os.MkdirTemp(x.TempDir, "lateral-export")
	if err != nil {
		return summary, err
	}
	defer vfs.RemoveAll(vfs.OS{}, state)
	if err := x.copyFiles(nodeenv.DataDir(state, DefaultName)); err != nil {
		return summary, err
	}
	config, plan, err := x.settings()
	if err != nil {
		return summary, err
	}
	n, err := lateral.Open(ctx, lateral.Config{CCF: config, StateDir: state, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return summary, err
	}
	defer n.Close()
	// Export what is intact in damaged files. The notes below report the damage.
	if order := n.Status().Order; order != nil && order.Obstacle == cache.ObstacleDamaged {
		if _, err := n.Takeover(ctx, true); err != nil {
			return summary, err
		}
	}
	// The libraries are in the settings file. The temporary node must not get that file, whose
	// memory limits and tier would then apply.
	entries, unreadable := membership.ReadShared(vfs.OS{}, x.Dir)
	summary, err = writeDatabases(ctx, n, plan, library.SourcesIn(entries), to)
	if unreadable != nil {
		summary.Notes = append(summary.Notes, "function libraries are left out: "+unreadable.Error())
	}
	// Report the data that could not be restored.
	files := n.Status().Persistence
	for _, warning := range files.Warnings {
		if files.Causes[warning].Code == health.Unrestored {
			summary.Notes = append(summary.Notes, "in a temporary copy of "+x.Dir+": "+warning)
		}
	}
	return summary, err
}

func (x Export) copyFiles(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for _, name := range DataFiles(x.Dir) {
		if err := copyFile(filepath.Join(dir, name), filepath.Join(x.Dir, name)); err != nil {
			return err
		}
	}
	return nil
}

func copyFile(to, from string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}

// settings returns the configuration of the temporary node: standalone, with practically no limit
// on keys, and without waiting for peers.
func (x Export) settings() (*ccf.Config, databases.Plan, error) {
	keys := map[string]string{
		invitation.Endpoint + "Standalone":        "true",
		"jcs.default.cacheattributes.MaxObjects":  strconv.Itoa(math.MaxInt32),
		"jcs.default.cacheattributes.PersistWait": "0s",
	}
	for _, r := range x.Regions {
		if r.RespMap != "" {
			keys["jcs.region."+r.Name+".cacheattributes.Mode"] = ccf.ModeOrdered
			keys["jcs.region."+r.Name+".cacheattributes.RespMap"] = r.RespMap
		}
	}
	config, err := ccf.Options{Overrides: keys}.Parse(builtIn)
	if err != nil {
		return nil, databases.Plan{}, err
	}
	plan, err := databases.NewPlan(config, "")
	return config, plan, err
}

// writeDatabases writes the node's databases and the given function libraries as an RDB file.
func writeDatabases(ctx context.Context, n *lateral.Node, plan databases.Plan, libraries []string, to io.Writer) (summary backup.Summary, err error) {
	patient, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := n.WaitReady(patient); err != nil {
		return summary, err
	}
	// The snapshot code belongs to the Redis server, so create a server that has no listeners.
	c := plan.ServerConfig(n)
	c.Logger = slog.New(slog.DiscardHandler)
	c.Open = databases.StoreOpener(node.OfNode(n))
	server, err := resp.New(c)
	if err != nil {
		return summary, err
	}
	snapshot, err := server.Snapshot(ctx)
	if err != nil {
		return summary, err
	}
	defer snapshot.Close()
	snapshot.Libraries = libraries
	summary, err = snapshot.Plan(ctx, backup.Options{})
	if err != nil {
		return summary, err
	}
	// Add a note for each region that has data but is left out, because it is not a Redis database.
	for _, r := range n.Status().Regions {
		mapped := slices.ContainsFunc(plan.Mapped, func(m keyspace.Mapping) bool { return m.Region == r.Region })
		if r.Elements > 0 && !mapped && !strings.HasPrefix(r.Region, ccf.DatabasePrefix) {
			summary.Notes = append(summary.Notes, "region "+r.Region+" is left out, because no RespMap makes it a Redis database")
		}
	}
	return summary, snapshot.Write(ctx, to, backup.Options{}, summary)
}
