// SPDX-License-Identifier: Apache-2.0

package service

import (
	"os"

	"lateral/internal/cluster/invitation"
	"lateral/internal/db/membership"
)

// originOf reports whether lateral invite, join or leave has written the configuration files. It
// recognizes the comments that those commands insert. For membership.Granted, it also returns the
// path of the grant file, a marker that allows this host to found a new cluster once.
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

// consumeGrant deletes or empties the grant file, the marker that allows this host to found a new
// cluster, so that it cannot be used twice. It is called once the node has recorded that right in
// its data directory.
func (v *service) consumeGrant(file string) {
	err := os.Remove(file)
	// The packaged systemd units may write to this file but not to its directory, so fall back to
	// emptying it.
	if err != nil {
		err = os.Truncate(file, 0)
	}
	if err != nil {
		v.log.Warn("delete this file; as long as it exists, this host starts an empty cluster if it loses its state directory", "file", file, "error", err)
	}
}
