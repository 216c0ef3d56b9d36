// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"fmt"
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

// A keeper is a host that keeps its data on disk, with clients of the process that was started last.
type keeper struct {
	*process.Host
	dbs [keptDatabases]*redis.Client
}

// newKeepers configures hosts, with more lines for their files, but starts no service.
func newKeepers(t *testing.T, hosts int, more string) (all []*keeper) {
	for _, h := range process.New(t, process.Options{Program: binary, Hosts: hosts}).Hosts {
		h.Write("cache.ccf", h.Run(binary, "init", "-")+keepersCCF+more)
		h.UseFile("web", "cache.ccf", "--state-dir", h.Path("state"))
		all = append(all, &keeper{Host: h})
	}
	return all
}

// start returns when the service has read its files.
func (n *keeper) start() {
	n.Launch()
	n.AwaitStarted()
	for db := range n.dbs {
		client := n.Host.GoRedis(db)
		n.T.Cleanup(func() { client.Close() })
		n.dbs[db] = client
	}
}

// awaitWaiting waits until a service that is alone says that it waits for the files of the others.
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
