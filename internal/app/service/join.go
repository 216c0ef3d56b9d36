// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"fmt"
	"io"

	"lateral/internal/app/console"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/local"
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

// CheckJoin returns an error if a host that has keys is about to join a cluster that is or may be
// empty. The user most likely meant to join in the other direction.
//
// The parameter answering lists the cluster's addresses that have responded. force is the name of
// the flag that overrides the check, for the error message.
func CheckJoin(ctx context.Context, v invitation.Invitation, answering []string, ownKeys func() int, force string) error {
	state := "does not respond, and may be empty"
	if len(answering) > 0 {
		switch theirs := v.Keys(ctx, answering); {
		case theirs > 0:
			return nil
		case theirs == 0:
			state = "is empty"
		default:
			state = "does not report its number of keys"
		}
	}
	keys := ownKeys()
	if keys == 0 {
		return nil
	}
	return &console.Problem{Saw: fmt.Sprintf("this host has %s, and cluster %s %s", console.Count(keys, "key"), v.Cluster, state),
		Why: "joining replaces this host's data with the cluster's; nothing was changed",
		Do:  "to keep the keys, run lateral invite here, and run the command that it prints on the other host; to move them to a backup directory, add " + force}
}

// checkJoin runs CheckJoin if --join makes this host join a new cluster.
func (v *service) checkJoin(ctx context.Context, stateDir string) error {
	o := v.options
	dir := local.DataDir(stateDir, o.Service)
	if o.Join == "" || o.JoinForce || !membership.WouldReplaceDataDir(v.config, dir) {
		return nil
	}
	invited, err := invitation.Read(o.Join)
	if err != nil {
		return err
	}
	answering, _ := invited.Reach(ctx)
	return CheckJoin(ctx, invited, answering, func() int { return StoredKeys(ctx, dir) }, "--join-force")
}
