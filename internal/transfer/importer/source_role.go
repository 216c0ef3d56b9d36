// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"lateral/internal/transfer/respclient"
)

// checkRole refuses a source that answers like Redis but does not hold the application's keys, and
// warns if the source may hold only some of them. info is the source's reply to INFO.
func (j *importJob) checkRole(ctx context.Context, c *controlConn, info respclient.Reply) error {
	address := c.source.Address
	switch {
	case cmp.Or(info.Field("redis_mode"), info.Field("server_mode")) == "sentinel":
		return errorWithRemedy(sentinelRemedy(ctx, c), "%s is a Sentinel, which holds no keys", address)
	case info.Field("loading") == "1":
		return errorWithRemedy("import again when it has finished", "%s is still loading its data", address)
	case info.Field("master_link_status") == "down":
		master := net.JoinHostPort(info.Field("master_host"), info.Field("master_port"))
		if !strings.Contains(info.Text, ":keys=") {
			return errorWithRemedy("import from its master, "+master, "%s is an empty replica that is not in sync with its master", address)
		}
		j.note("the source is a replica that is disconnected from its master %s, so its keys may be outdated", master)
	}
	if info.Field("cluster_enabled") == "1" {
		j.note("the source is one shard of a Redis Cluster: import each primary, with --merge")
	}
	return nil
}

// sentinelRemedy lists the masters that a Sentinel monitors. The import does not continue there by
// itself, because a Sentinel may monitor several masters, whose passwords can differ from its own.
func sentinelRemedy(ctx context.Context, c *controlConn) string {
	reply, _ := c.do(ctx, "SENTINEL", "MASTERS") // after an error, the list is empty
	var masters []string
	for _, master := range reply.Items {
		fields := map[string]string{}
		for pair := range slices.Chunk(master.Texts(), 2) {
			fields[pair[0]] = pair[len(pair)-1]
		}
		masters = append(masters, fmt.Sprintf("%q is at %s", fields["name"], net.JoinHostPort(fields["ip"], fields["port"])))
	}
	if len(masters) == 0 {
		return "import from the master, whose address SENTINEL MASTERS reports"
	}
	slices.Sort(masters)
	return "import from the master: " + strings.Join(masters, ", ")
}
