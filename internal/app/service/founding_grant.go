// SPDX-License-Identifier: Apache-2.0

package service

import (
	"os"

	"lateral/internal/cluster/invitation"
	"lateral/internal/db/membership"
)

// originOf determines from marker comments how the configuration files came about. For
// membership.Granted, it also returns the grant file, which allows this host to found a new
// cluster.
func originOf(files []string) (origin membership.Origin, grant string) {
	for _, name := range files {
		data, _ := os.ReadFile(name) // the plan has just read it
		if invitation.HasComment(data, invitation.LeftComment) {
			return membership.Left, ""
		}
		if !invitation.HasComment(data, invitation.EnteredComment) {
			continue
		}
		grant = invitation.GrantFile(name)
		if info, err := os.Stat(grant); err == nil && info.Size() > 0 {
			return membership.Granted, grant
		}
		return membership.Entered, ""
	}
	return membership.Unmanaged, ""
}

// consumeGrant deletes or empties the grant file, so that it cannot be used twice. It is called
// once the node has recorded the right to found a cluster in its data directory.
func (v *service) consumeGrant(file string) {
	err := os.Remove(file)
	// the packaged systemd units may write to this file, but not to its directory
	if err != nil {
		err = os.Truncate(file, 0)
	}
	if err != nil {
		v.log.Warn("delete this file; as long as it exists, this host begins an empty cluster when it loses its state directory", "file", file, "error", err)
	}
}
