// SPDX-License-Identifier: Apache-2.0

package clustertest

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"lateral/internal/cluster/invitation"
	"lateral/internal/db/cmdlock"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/respconn"
)

// WithSettings returns cluster options with extra configuration lines per host. Multicast discovery is off, as in
// a cloud.
func WithSettings(hosts int, lines map[int]string) cluster.Options {
	return cluster.Options{Hosts: hosts, File: func(host int) string { return invitation.Regions + "UdpDiscoveryEnabled=false\n" + lines[host] }}
}

// MakeCache lets all databases evict their keys with a TTL.
func MakeCache(c *cluster.Cluster) { c.Client(1).Run("CONFIG SET maxmemory-policy volatile-lru") }

const OrderedFile = `jcs.region.A.cacheattributes.Mode=ordered
jcs.region.B.cacheattributes.Mode=ordered
jcs.region.Loc.cacheattributes.Mode=local
jcs.region.Rep.cacheattributes.Mode=replicate
`

const OrderedMap = "0=A,1=B,2=Loc,3=Rep"

// InOrderedCluster runs a test on a cluster without authentication or persistence. By default, databases 0 and 1 are
// ordered (written through the primary), 2 is local, and 3 has Mode=replicate.
func InOrderedCluster(t *testing.T, hosts int, test func(c *cluster.Cluster), edit ...func(o *cluster.Options)) {
	o := cluster.Options{Hosts: hosts, Uninvited: true, File: cluster.Same(OrderedFile), Map: cluster.Same(OrderedMap), ConfigureServer: AllowNaps}
	for _, e := range edit {
		e(&o)
	}
	cluster.Run(t, o, test)
}

func AllowNaps(_ int, c *resp.Config) {
	if c.Replicator != nil {
		c.Logger = slog.New(napHandler{c.Logger.Handler(), c.Replicator.CommandLock()})
	}
}

type napHandler struct {
	slog.Handler
	commandLock *cmdlock.Lock
}

func (h napHandler) Handle(ctx context.Context, r slog.Record) error {
	ms := 0
	for a := range r.Attrs {
		if a.Key == "text" {
			fmt.Sscanf(strings.Trim(a.Value.String(), `"'`), "nap %d", &ms)
		}
	}
	if ms == 0 {
		return h.Handler.Handle(ctx, r)
	}
	// Virtual time cannot advance while a goroutine waits for a mutex, and the running script may hold the command lock's
	// mutex. Prolong makes other goroutines wait on a channel instead, so that the sleep can finish.
	if h.commandLock.Hold() == nil {
		h.commandLock.Prolong(func() bool { return false })
		defer h.commandLock.Shorten()
	}
	time.Sleep(time.Duration(ms) * time.Millisecond)
	return nil
}

func InDatabase(c *cluster.Cluster, host int, database string) *respconn.Conn {
	client := c.Client(host)
	client.Run("SELECT " + database)
	return client
}

const PersistentFile = "jcs.default.cacheattributes.Persist=true\n" + OrderedFile

func InPersistentCluster(t *testing.T, hosts int, test func(c *cluster.Cluster)) {
	InOrderedCluster(t, hosts, test, func(c *cluster.Options) { c.File = cluster.Same(PersistentFile) })
}

// InBothModes runs a test twice on a persistent cluster: with Mode=ordered and with Mode=replicate. The function on
// connects to a host and selects the database under test.
func InBothModes(t *testing.T, hosts int, test func(c *cluster.Cluster, on func(host int) *respconn.Conn)) {
	for mode, database := range map[string]string{"ordered": "0", "replicated": "3"} {
		t.Run(mode, func(t *testing.T) {
			InPersistentCluster(t, hosts, func(c *cluster.Cluster) {
				test(c, func(host int) *respconn.Conn {
					client := c.Client(host)
					client.Expect("OK", "SELECT", database)
					return client
				})
			})
		})
	}
}

func PairWithWitness() cluster.Options { return WithSettings(3, map[int]string{3: "Witness=true"}) }
