// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/db/replication"
	"lateral/internal/storage/persist"
	"lateral/internal/storage/vfs"
	"lateral/internal/transfer/archive"
)

// CheckWitness returns an error if the configuration makes a witness of a host that has databases in
// dataDir. A witness hands no data to other hosts, so the cluster would lose the writes that only this host
// has, or wait for them forever. CheckWitness changes no file.
func CheckWitness(fsys vfs.FS, c *ccf.Config, dataDir string) error {
	isWitness := slices.ContainsFunc(c.Auxiliaries, func(a ccf.Auxiliary) bool { return a.Lateral != nil && a.Lateral.Witness })
	if !isWitness {
		return nil
	}
	// The data is no longer the cluster's if the host has been reset, removed, or invited to another cluster.
	first := firstEndpointOf(c)
	was, err := readMembership(fsys, filepath.Join(dataDir, membershipFile))
	if err == nil && (was.Reset || was.Removed || (isInvited(first) && was.Cluster != endpoints.ClusterOf(first))) {
		return nil
	}
	record, _ := vfs.ReadFile(fsys, filepath.Join(dataDir, ViewFile)) // without a record, the data files decide
	self, others := replication.ListedHost(record)
	// The other hosts count on a listed replica even if it has no keys.
	if isReplica := self.ID != 0 && others > 0; self.Witness || (!isReplica && !hasDatabaseRecords(fsys, c, dataDir)) {
		return nil
	}
	return fmt.Errorf("this host cannot start as a witness, because it holds databases in %s, perhaps with writes that no other host has: "+
		"remove Witness=true or --witness, and start it. To make it a witness afterwards, run lateral leave, and then lateral join --witness", dataDir)
}

// hasDatabaseRecords reports whether the data files have a record of a database.
func hasDatabaseRecords(fsys vfs.FS, c *ccf.Config, dataDir string) bool {
	var probe recordProbe
	open := func(name string) persist.Target {
		settings, _ := c.Region(name)
		if settings.Mode == ccf.ModeOrdered || strings.HasPrefix(name, ccf.DatabasePrefix) || strings.HasPrefix(name, archive.LoggedFlushPrefix) {
			return &probe
		}
		return nil
	}
	names, _ := fsys.ReadDir(dataDir)
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !persist.IsDataFile(name) }) {
		f, err := fsys.OpenFile(filepath.Join(dataDir, name), os.O_RDONLY)
		if err != nil {
			continue // the start reports unreadable files
		}
		size, _ := f.Size()
		// The replay ends with an error at the first record of a database, or at damage.
		_ = persist.Replay([]persist.Part{{Name: name, Size: size}}, func(persist.Part) io.ReaderAt { return f }, open)
		f.Close()
	}
	return probe.found
}

// A recordProbe is a persist.Target that stops at the first record.
type recordProbe struct{ found bool }

func (p *recordProbe) Restore(byte, *cache.Change) error {
	p.found = true
	return errors.New("a record was found")
}

func (p *recordProbe) Salvage(kind byte, c *cache.Change) error { return p.Restore(kind, c) }
func (p *recordProbe) EndBlock(uint64)                          {}
