// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"net"
	"strings"

	"lateral/internal/transfer/respclient"
)

// masterIn returns the address of a replica's master, or "" if info is from a master.
func masterIn(info respclient.Reply) string {
	if info.Field("master_host") == "" {
		return ""
	}
	return net.JoinHostPort(info.Field("master_host"), info.Field("master_port"))
}

// checkStillMaster returns a failover if the server that clients are passed through to has become a replica.
func (j *importJob) checkStillMaster(info respclient.Reply) error {
	master := masterIn(info)
	if master == "" || j.gate == nil {
		return nil
	}
	return &Error{failover{master}, "import from " + master + " with --flush"}
}

// checkRole refuses a source that answers like Redis but does not hold the application's keys, and
// warns if the source may hold only some of them. info is the source's reply to INFO.
func (j *importJob) checkRole(address string, info respclient.Reply) error {
	master, isShard := masterIn(info), info.Field("cluster_enabled") == "1"
	switch {
	case info.Field("loading") == "1":
		return errorWithRemedy("import again when it has finished", "%s is still loading its data", address)
	case master != "" && j.gate != nil:
		return errorWithRemedy("import from its master, "+master+", or add --once", "%s is a replica, which cannot run the writes of moved applications", address)
	case isShard && j.gate != nil:
		return errorWithRemedy("import each primary, with --merge", "%s is one shard of a Redis Cluster", address)
	case info.Field("master_link_status") == "down":
		if !strings.Contains(info.Text, ":keys=") {
			return errorWithRemedy("import from its master, "+master, "%s is an empty replica that is not in sync with its master", address)
		}
		j.note("the source is a replica that is disconnected from its master %s, so its keys may be outdated", master)
	}
	if isShard {
		j.note("the source is one shard of a Redis Cluster: import each primary, with --merge")
	}
	if j.gate != nil {
		return j.probe(info.Field("run_id"))
	}
	return nil
}
