// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"

	"lateral/internal/redis/topology"
	"lateral/internal/redis/wire"
)

// clusterHosts returns a two-host topology, as seen by the first host. The arguments say how each host can serve clients.
func clusterHosts(first, second topology.Service) topology.Map {
	return topology.Map{
		{ID: "a", Name: "10.0.0.1", Port: 6379, TLSPort: 6380, Cluster: true, Service: first, Self: true},
		{ID: "b", Name: "2001:db8::2", Port: 7000, TLSPort: 7001, Cluster: true, Service: second},
	}
}

var onSecondHost = clusterClient{Client: topology.Client{IP: netip.MustParseAddr("2001:db8::2"), Protocol: topology.Cluster}}

func TestReplies(t *testing.T) {
	healthy, down := clusterHosts(topology.Local, topology.Local), clusterHosts(topology.None, topology.None)
	withTLS := onSecondHost
	withTLS.TLS = true
	for _, c := range []struct {
		hosts         topology.Map
		client        clusterClient
		request, want string // want is a part of the reply, with spaces for CRLF
	}{
		{healthy, onSecondHost, "slots", "*1 *4 :0 :16383 *4 $11 2001:db8::2 :7000 $1 b *0 *4 $8 10.0.0.1 :6379 $1 a *0 "},
		{healthy, withTLS, "SLOTS", "2001:db8::2 :7001 "},
		{healthy, onSecondHost, "nodes", " b 2001:db8::2:7000@0 master - 0 0 1 connected 0-16383\na 10.0.0.1:6379@0 myself,slave b 0 0 1 connected\n "},
		{clusterHosts(topology.None, topology.Local), onSecondHost, "nodes", "0-16383\na 10.0.0.1:6379@0 myself,slave,fail b "},
		{clusterHosts(topology.Local, topology.None), onSecondHost, "shards", "$7 replica $6 health $4 fail "},
		{healthy, withTLS, "shards", "$4 role $6 master $6 health $6 online $8 tls-port :7001 "},
		{healthy, onSecondHost, "replicas b", "*1 $48 a 10.0.0.1:6379@0 myself,slave b "},
		{healthy, onSecondHost, "replicas a", "not a master"},
		{healthy, onSecondHost, "myid", "$1 a "},
		{healthy, onSecondHost, "keyslot {foo}bar", ":12182 "},
		{healthy, onSecondHost, "info", "cluster_state:ok "},
		{healthy, onSecondHost, "failover", "ERR unknown subcommand"},
		{down, onSecondHost, "info", "cluster_state:fail "},
		{down, onSecondHost, "slots", "CLUSTERDOWN"},
		{down, onSecondHost, "nodes", "CLUSTERDOWN"},
	} {
		var w wire.Writer
		if err := replyToCluster(&w, c.hosts, c.client, bytes.Fields([]byte("CLUSTER "+c.request))); err != nil {
			w.Error(err.Error())
		}
		if got := strings.ReplaceAll(string(w.B), "\r\n", " "); !strings.Contains(got, c.want) {
			t.Errorf("CLUSTER %s: got %q, want %q in it", c.request, got, c.want)
		}
	}
}

func FuzzClusterReply(f *testing.F) {
	for _, request := range []string{"slots", "shards", "nodes", "keyslot {", "replicas b", "slaves"} {
		f.Add([]byte(request), uint8(2), uint8(0))
	}
	f.Fuzz(func(t *testing.T, request []byte, first, second uint8) {
		var w wire.Writer
		args := append([][]byte{[]byte("CLUSTER")}, bytes.Split(request, []byte(" "))...)
		err := replyToCluster(&w, clusterHosts(topology.Service(first%3), topology.Service(second%3)), onSecondHost, args)
		if (err == nil) == (len(w.B) == 0) {
			t.Fatalf("Reply wrote %q and returned %v, want either a reply or an error", w.B, err)
		}
	})
}
