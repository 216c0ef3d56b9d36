// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"fmt"
	"io"

	"lateral/internal/app/console"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/nodeenv"
	"lateral/internal/db/membership"
)

// StoredKeys counts the keys of the Redis databases in a data directory. Unreadable files count as empty.
func StoredKeys(ctx context.Context, dir string) int {
	if len(DataFiles(dir)) == 0 {
		return 0
	}
	summary, _ := Export{Dir: dir}.WriteRDB(ctx, io.Discard)
	return summary.Keys
}

// HasStayedAlone reports whether a data directory belongs to a cluster that has never had a second host.
func HasStayedAlone(dir, cluster string) bool { return membership.HasStayedAlone(dir, cluster) }

// JoinCounts holds the numbers of keys on a host and in the cluster that the host is about to join.
type JoinCounts struct {
	Own int

	cluster     string
	responds    bool
	clusterKeys int64 // negative if unknown
}

// CountForJoin asks the cluster for its number of keys, unless the host has no keys to lose. The
// parameter answering lists the cluster's addresses that have responded.
func CountForJoin(ctx context.Context, v invitation.Invitation, answering []string, ownKeys int) JoinCounts {
	c := JoinCounts{Own: ownKeys, cluster: v.Cluster, responds: len(answering) > 0, clusterKeys: -1}
	if ownKeys > 0 {
		c.clusterKeys = v.Keys(ctx, answering)
	}
	return c
}

// String returns both counts as a clause.
func (c JoinCounts) String() string {
	state := "has " + console.Count(int(c.clusterKeys), "key")
	switch {
	case !c.responds:
		state = "does not respond, and may be empty"
	case c.clusterKeys == 0:
		state = "is empty"
	case c.clusterKeys < 0:
		state = "does not report its number of keys"
	}
	return fmt.Sprintf("this host has %s, and cluster %s %s", console.Count(c.Own, "key"), c.cluster, state)
}

// CheckDirection returns an error if the host has keys, and the cluster is or may be empty. The user
// most likely meant to join in the other direction. force is the name of the flag that overrides the
// check, for the error message.
func (c JoinCounts) CheckDirection(force string) error {
	if c.Own == 0 || c.clusterKeys > 0 {
		return nil
	}
	return &console.Problem{Saw: c.String(),
		Why: "joining replaces this host's data with the cluster's; nothing was changed",
		Do:  "to keep the keys, run lateral invite here, and run the command that it prints on the other host; to move them to a backup directory, add " + force}
}

// checkJoin checks the direction of the join if --join makes this host join a new cluster.
func (v *service) checkJoin(ctx context.Context, stateDir string) error {
	o := v.options
	dir := nodeenv.DataDir(stateDir, o.Service)
	if o.Join == "" || o.JoinForce || !membership.WouldReplaceDataDir(v.config, dir) {
		return nil
	}
	invited, err := invitation.Read(o.Join)
	if err != nil {
		return err
	}
	answering, _ := invited.Reach(ctx)
	if invited.Keys(ctx, answering) > 0 {
		return nil // Counting this host's keys would load all its files.
	}
	return CountForJoin(ctx, invited, answering, StoredKeys(ctx, dir)).CheckDirection("--join-force")
}
