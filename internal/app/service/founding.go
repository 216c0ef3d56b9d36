// SPDX-License-Identifier: Apache-2.0

package service

import (
	"os"

	"lateral/internal/cluster/invitation"
	"lateral/internal/db/membership"
)

// originOf returns what has written a configuration, and with node.Granted the file of the grant.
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

// consumeGrant is called once the node has the right to found in its data directory.
func (v *service) consumeGrant(file string) {
	err := os.Remove(file)
	if err != nil { // the units of the package may write this file, but not its directory
		err = os.Truncate(file, 0)
	}
	if err != nil {
		v.log.Warn("delete this file; as long as it exists, this host begins an empty cluster when it loses its state directory", "file", file, "error", err)
	}
}
