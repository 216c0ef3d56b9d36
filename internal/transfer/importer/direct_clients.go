// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/source"
)

// describeDirectClients says when the source last had a client that did not come through Lateral. watched is the
// hosts' reply to passthrough.List from before this command has connected to the source.
func (j *importJob) describeDirectClients(ctx context.Context, master *sourceServer, watched *passthrough.Reply) string {
	// Compare numbers and not addresses, which NAT may change. The hosts are asked before and after the source, so
	// that their numbers cover all relays in its list.
	before, unlisted := j.target.askGate(passthrough.Request{Step: passthrough.List})
	clients := listClients(ctx, master)
	after, laterUnlisted := j.target.askGate(passthrough.Request{Step: passthrough.List})
	direct := len(clients) - int(before.Relayed+after.Dials-before.Dials)
	switch quiet := watched.Quiet.Round(time.Second); {
	case direct > 0 && unlisted == nil && laterUnlisted == nil:
		return "The source has " + textfmt.Count(direct, "direct connection") + " now."
	case watched.HasSeenDirect:
		return fmt.Sprintf("The source last accepted a direct connection %v ago.", quiet)
	case quiet > 0:
		return fmt.Sprintf("The source has accepted no direct connection in the %v that the hosts have watched it.", quiet)
	}
	return "The hosts have not watched the source long enough to tell whether it has direct clients."
}

// noteLeftBehind lists the clients that the source has after the switch, by machine.
func (j *importJob) noteLeftBehind(ctx context.Context, master *sourceServer) {
	counts := map[string]int{}
	for _, fields := range listClients(ctx, master) {
		who := fields["addr"][:max(strings.LastIndex(fields["addr"], ":"), 0)]
		for _, label := range []string{"user", "name", "lib-name"} {
			if value := fields[label]; value != "" && value != "default" {
				who += fmt.Sprintf(", %s %.60s", label, value)
			}
		}
		counts[who]++
	}
	for _, who := range slices.Sorted(maps.Keys(counts)) {
		j.note("the source still has %s from %s", textfmt.Count(counts[who], "direct connection"), who)
	}
}

// listClients returns the fields of CLIENT LIST for each client of an application. It leaves out replicas, Sentinels
// and Lateral's own connections, and returns nil if the source does not list its clients.
func listClients(ctx context.Context, master *sourceServer) (clients []map[string]string) {
	replies, err := master.DoAll(ctx, []string{"CLIENT", "SETNAME", source.ClientName}, []string{"CLIENT", "LIST"})
	if err != nil {
		return nil
	}
	for line := range strings.Lines(replies[1].Text) {
		fields := map[string]string{}
		for field := range strings.FieldsSeq(line) {
			name, value, _ := strings.Cut(field, "=")
			fields[name] = value
		}
		if name := fields["name"]; !strings.ContainsAny(fields["flags"], "SM") && !strings.HasPrefix(name, "sentinel-") && name != source.ClientName {
			clients = append(clients, fields)
		}
	}
	return clients
}
