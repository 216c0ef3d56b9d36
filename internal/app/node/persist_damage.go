// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"slices"

	"lateral/internal/db/replication"
	"lateral/internal/storage/persist"
)

// expectDatabases tells the store of data files what it should find, judging by the view file and
// the backlog file. It must run before loadFiles, and returns the backlog.
func (n *Node) expectDatabases() (backlog string) {
	e := n.orderedEndpoint()
	if e == nil || e.orderedFiles() == nil {
		return ""
	}
	backlog = n.dbs.ReadBacklog()
	n.persistence.hasBacklog.Store(backlog != "")
	if !e.c.Witness && !e.c.Light {
		e.orderedFiles().ExpectDatabases(persist.Expected{Files: e.hadRecord, IsLatest: replication.ReachesEndOf(backlog)})
	}
	return backlog
}

// dropBacklog deletes the backlog file, which the next write makes outdated. The file stays while
// the data is damaged, because it shows which writes a peer needs in order to replace that data.
func (n *Node) dropBacklog() {
	p := &n.persistence
	if p.hasBacklog.Load() && !n.Replicator().Loading() && !n.Replicator().IsDamaged() && n.dbs.RemoveBacklog() {
		p.hasBacklog.Store(false)
	}
}

// repairDataDir implements persist.Config.RepairDir.
func (n *Node) repairDataDir() error {
	n.dropBacklog()
	return n.local.RepairDataDir()
}

// damagedFiles lets a restore replace the data of a host that waits because its files were damaged.
// It implements bulkload.Damage.
type damagedFiles struct{ n *Node }

func (d damagedFiles) Waits(replacesAll bool) (bool, error) {
	o := d.n.Replicator()
	if o == nil || !o.IsDamaged() || o.Status().Primary != "" {
		return false, nil
	}
	mayHaveData := func(h replication.HostState) bool { return !h.Witness && !h.Damaged }
	switch {
	case slices.ContainsFunc(d.n.Hosts().All(), mayHaveData):
		return true, errors.New("this host's files were damaged, and another host may have the data; start that host, or run lateral takeover first")
	case !replacesAll:
		return true, errors.New("this host's files were damaged; restore all databases with --replace, or run lateral takeover first")
	}
	return true, nil
}

func (d damagedFiles) TakeOver(ctx context.Context) error {
	_, err := d.n.Takeover(ctx, true)
	return err
}
