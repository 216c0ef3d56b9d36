// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/respclient"
)

// A clientCensus is a look at the source's clients.
type clientCensus struct {
	open     map[string]map[string]string // the fields of CLIENT LIST by client ID, for the clients of applications
	accepted int64                        // the connections that the source has accepted since it started
}

// observationTime is how long the source's clients are observed. An application that connects for each request,
// as PHP does, is noticed only if it connects during that time.
const observationTime = time.Second

// findDirectClients describes the clients that use the source without going through Lateral.
func (f *streamApplier) findDirectClients() (findings []string) {
	// The hosts are asked before and after the source, so that their answers cover its relays. A host that
	// does not answer only makes its relays look like direct clients.
	relaysBefore, _ := f.target.askGate(passthrough.Request{Step: passthrough.List})
	before, err := f.countClients()
	time.Sleep(observationTime)
	after, laterErr := f.countClients()
	relaysAfter, _ := f.target.askGate(passthrough.Request{Step: passthrough.List})
	if respclient.Is(laterErr, "NOPERM") || respclient.Is(laterErr, "ERR") {
		return []string{"The source does not list its clients, so some applications may still use it directly."}
	}
	if err != nil || laterErr != nil {
		return []string{"The source has not answered, so some applications may still use it directly."}
	}
	relays := map[string]bool{}
	for _, address := range slices.Concat(relaysBefore.Relays, relaysBefore.Monitors, relaysAfter.Relays, relaysAfter.Monitors) {
		relays[address] = true
	}
	brief := after.accepted - before.accepted - (relaysAfter.Dials - relaysBefore.Dials)
	return describeDirectClients(before, after, relays, brief)
}

// describeDirectClients lists the clients that were connected throughout the observation, by machine. brief is the
// number of other direct connections.
func describeDirectClients(before, after clientCensus, relays map[string]bool, brief int64) (findings []string) {
	counts := map[string]int{}
	for id, fields := range after.open {
		if before.open[id] == nil || relays[fields["addr"]] {
			continue
		}
		who, _, err := net.SplitHostPort(fields["addr"])
		if err != nil {
			who = fields["addr"]
		}
		for _, label := range []string{"user", "name", "lib-name"} {
			if value := fields[label]; value != "" && value != "default" {
				who += fmt.Sprintf(", %s %.60s", label, value)
			}
		}
		counts[who]++
	}
	for _, who := range slices.Sorted(maps.Keys(counts)) {
		findings = append(findings, "The source still has "+textfmt.Count(counts[who], "direct connection")+" from "+who+".")
	}
	if brief > 0 {
		findings = append(findings, "The source has accepted "+textfmt.Count(int(brief), "new direct connection")+" within a second.")
	}
	return findings
}

func (f *streamApplier) countClients() (c clientCensus, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	replies, err := f.control.pipeline(ctx, []string{"CLIENT", "ID"}, []string{"CLIENT", "LIST"}, []string{"INFO", "stats"})
	if err == nil {
		err = respclient.Reply{Items: replies}.Err()
	}
	if err != nil {
		return c, err
	}
	c.open = applicationClients(replies[1].Text, replies[0].Text)
	c.accepted, _ = strconv.ParseInt(replies[2].Field("total_connections_received"), 10, 64)
	return c, nil
}

// applicationClients parses the reply to CLIENT LIST. It leaves out replicas, Sentinels and the import's own connection.
func applicationClients(list, ownID string) map[string]map[string]string {
	clients := map[string]map[string]string{}
	for line := range strings.Lines(list) {
		fields := map[string]string{}
		for field := range strings.FieldsSeq(line) {
			name, value, _ := strings.Cut(field, "=")
			fields[name] = value
		}
		isServer := strings.ContainsAny(fields["flags"], "SM") || strings.HasPrefix(fields["name"], "sentinel-")
		if id := fields["id"]; id != "" && id != ownID && !isServer {
			clients[id] = fields
		}
	}
	return clients
}
