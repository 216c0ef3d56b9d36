// SPDX-License-Identifier: Apache-2.0

package clientpath

import (
	"context"
	"io"
	"maps"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/db/replication/view"
	"lateral/internal/redis/topology"
)

// A pair is a fake two-host cluster, as seen by host 1. Host 2 has the link address 10.0.0.2.
type pair struct {
	announced string
	report    string // host 2's result of probing host 1's client address: "1 +1" is success, "1 -1" is failure
	reply     string // the reply from the announced address; "" refuses the connection
	down      bool
}

func (p pair) Contacts() replication.Contacts {
	return replication.Contacts{Others: []replication.HostContact{{ID: 2, Responds: !p.down, Contact: replication.Contact{Host: p.announced, LinkIP: "10.0.0.2", Port: 6379}}}}
}

func (pair) ReportPaths(string) {}

func (p pair) PathReports() map[view.HostID]replication.PathReport {
	if p.report == "" {
		return nil
	}
	return map[view.HostID]replication.PathReport{2: {Name: "b/s.E", Text: p.report}}
}

func (p pair) dial(context.Context, string) (net.Conn, error) {
	if p.reply == "" {
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	go func() {
		server.Read(make([]byte, maxReply))
		io.WriteString(server, p.reply)
	}()
	return client, nil
}

// Clients are steered away from a host only if its address fails the check while another host's address passes.
func TestVerdicts(t *testing.T) {
	type result struct{ reported, behindNAT, avoided bool }
	identity := func(host view.HostID) string { return "+" + topology.IDOf(host) + "\r\n" }
	for name, c := range map[string]struct {
		pair
		want result
	}{
		"works":           {pair{"10.0.0.2", "1 +1", identity(2), false}, result{}},
		"blocked":         {pair{"10.0.0.2", "1 +1", "", false}, result{reported: true, avoided: true}},
		"both blocked":    {pair{"10.0.0.2", "1 -1", "", false}, result{reported: true}},
		"NAT":             {pair{"192.0.2.2", "1 -1", "", false}, result{reported: true, behindNAT: true}},
		"wrong address":   {pair{"192.0.2.2", "1 +1", "", false}, result{reported: true, avoided: true}},
		"wrong host":      {pair{"10.0.0.1", "1 +1", identity(1), false}, result{reported: true, avoided: true}},
		"a Redis answers": {pair{"10.0.0.2", "1 +1", "-ERR unknown command\r\n", false}, result{reported: true, avoided: true}},
		"full":            {pair{"10.0.0.2", "1 +1", "-ERR max number of clients reached\r\n", false}, result{}},
		"silent":          {pair{"10.0.0.2", "1 +1", "+", false}, result{reported: true, avoided: true}},
		"down":            {pair{"10.0.0.2", "1 +1", "", true}, result{}},
		"earlier release": {pair{"10.0.0.2", "", "-ERR unknown command\r\n", false}, result{}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var checker Checker
			ctx, cancel := context.WithTimeout(t.Context(), 29*time.Second)
			defer cancel()
			checker.Run(ctx, Config{Cluster: c.pair, Dial: c.dial})
			got := result{avoided: checker.Avoids(2)}
			for _, f := range checker.Failures() {
				got.reported, got.behindNAT = f.Host == "b/s", f.BehindNAT
			}
			if got != c.want {
				t.Errorf("%s: got %+v, want %+v", name, got, c.want)
			}
		})
	}
}

func FuzzReport(f *testing.F) {
	f.Add("1 +2a -ff + future")
	f.Fuzz(func(t *testing.T, report string) {
		first, second := verdicts{}, verdicts{}
		first.merge(report)
		second.merge(first.String())
		if !maps.Equal(first, second) {
			t.Errorf("after a round trip: %v, want %v", second, first)
		}
	})
}
