// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
)

// The databases of keepersCCF.
const (
	orderedDB = iota
	replicatedDB
	keptDatabases
)

// keepersCCF is appended to the output of lateral init. Its timeouts are long enough for a busy test
// machine.
const keepersCCF = `
jcs.default.cacheattributes.PersistWait=10m
jcs.region.Plain.cacheattributes.Mode=replicate
jcs.region.Plain.cacheattributes.RespMap=1
jcs.auxiliary.LTCP.attributes.LinkTimeout=2m
jcs.auxiliary.LTCP.attributes.MaxClockSkew=0
`

// A keeper is a host with persistence enabled, together with Redis clients for its current process.
type keeper struct {
	*process.Host
	dbs [keptDatabases]*redis.Client
}

// newKeepers creates hosts with persistence enabled, and appends more to each cache.ccf. It starts no
// service.
func newKeepers(t *testing.T, hosts int, more string) (all []*keeper) {
	for _, h := range process.New(t, process.Options{Program: binary, Hosts: hosts}).Hosts {
		h.Write("cache.ccf", h.Run(binary, "init", "-")+keepersCCF+more)
		must(t, os.MkdirAll(h.Path("state"), 0o700))
		h.UseFile("web", "cache.ccf", "--dir", h.Path("state"))
		all = append(all, &keeper{Host: h})
	}
	return all
}

// start launches the service, waits until it has started, and creates a Redis client for each database.
func (n *keeper) start() {
	n.Launch()
	n.AwaitStarted()
	for db := range n.dbs {
		client := n.Host.GoRedis(db)
		n.T.Cleanup(func() { client.Close() })
		n.dbs[db] = client
	}
}

// awaitWaiting waits until the service reports that it is not ready because another host may have newer
// data on disk. It fails the test if the service becomes ready.
func (n *keeper) awaitWaiting() {
	n.T.Helper()
	lab.Eventually(n.T, lab.MaxWait, func() error {
		r, err := n.HTTP.Ready(n.T.Context())
		if r.Ready {
			n.T.Fatalf("%s is ready without the others", n.Name)
		}
		if err == nil && !strings.Contains(fmt.Sprint(r.Reasons), "newer data on disk") {
			return fmt.Errorf("%s is not ready: %v", n.Name, r.Reasons)
		}
		return err
	})
}
