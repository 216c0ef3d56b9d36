// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster/process"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
	"lateral/internal/testutil/release"
)

var backupCommand = regexp.MustCompile(`backup \S+ --from=.*`)

// checkConfig runs lateral config check in the directory of the node's cache.ccf.
func (n *node) checkConfig(b build) (string, error) {
	cmd := n.Command(b.path, "config", "check")
	cmd.Env = append(os.Environ(), "STATE_DIRECTORY="+n.Path("state"), "LATERAL_RUNTIME_DIR="+n.Path("run"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// Two hosts whose databases have different keys in their disk tiers are upgraded one at a time, in either
// order. Both end up with all keys, including the changes that the other build has made meanwhile.
func TestUpgradeOfDiskTier(t *testing.T) {
	lab.Long(t)
	old := build{release.Latest().Name, release.Latest().Program(t)}
	current := build{"current", program.Build(t)}
	for name, first := range map[string]int{"primary first": 0, "replica first": 1} {
		t.Run(name, func(t *testing.T) {
			var nodes []*node
			for _, h := range process.New(t, process.Options{Program: old.path, Hosts: 3}).Hosts {
				h.UseFile("lateral", "cache.ccf", "--host", h.Name)
				nodes = append(nodes, &node{Host: h, build: old})
			}
			hosts := nodes[:2]
			const tier = "jcs.auxiliary.DC.attributes.DiskPath=%s\nlateral.MaxMemory=%dM\n"
			invitation := hosts[0].enter(fmt.Sprintf(tier, hosts[0].Path("tier"), 40), "invite")
			hosts[1].enter(fmt.Sprintf(tier, hosts[1].Path("tier"), 44), "join", invitation)
			nodes[2].enter("", "join", invitation, "--witness")
			hosts[0].awaitOutput("", "config", "set", "requirepass", password)

			l := newLedger(t, database0, slices.Concat(samples, databaseSamples))
			l.write(hosts[1])
			const orders = 1400
			value := strings.Repeat("x", 25_000)
			for i := range orders {
				// The release refuses writes while its disk is behind.
				awaitAnswer(t, target{hosts[0], database0, fmt.Sprint("order:", i)}, "OK", command("SET", value))
			}
			if inMemory := hosts[1].resp[database0].DBSize(t.Context()).Val(); inMemory >= orders {
				t.Fatalf("the replica has %d keys in memory, want some of the %d on disk", inMemory, orders)
			}
			var backup []string
			lab.Eventually(t, lab.MaxWait, func() error { // the tier's file may be changing
				out, err := hosts[first].checkConfig(current)
				if backup = strings.Fields(backupCommand.FindString(out)); err == nil || len(backup) == 0 {
					return fmt.Errorf("config check with too little memory = %v, want a failure that shows a command:\n%s", err, out)
				}
				return nil
			})
			for _, n := range hosts {
				written, err := os.ReadFile(n.Path("cache.ccf"))
				if err != nil {
					t.Fatal(err)
				}
				n.Write("cache.ccf", regexp.MustCompile(`MaxMemory=.*`).ReplaceAllString(string(written), "MaxMemory=256M"))
			}
			lab.Eventually(t, lab.MaxWait, func() error {
				if out, err := hosts[first].checkConfig(current); err != nil || !strings.Contains(out, "keep the DiskPath line") {
					return fmt.Errorf("config check with enough memory = %v, want a note about the tier:\n%s", err, out)
				}
				return nil
			})

			for i, n := range []*node{hosts[first], hosts[1-first]} {
				other := hosts[1-slices.Index(hosts, n)]
				n.Stop()
				if i == 0 {
					var keys int
					out, err := n.run(current, backup...)
					if fmt.Sscanf(out, "wrote %d keys", &keys); err != nil || keys <= orders {
						t.Fatalf("lateral %q = %q, %v; want more than %d keys", backup, out, err, orders)
					}
				}
				awaitAnswer(t, target{other, database0, fmt.Sprint("order:", i)}, "1", command("DEL"))
				n.start(current)
				for _, n := range hosts {
					n.AwaitReady()
				}
				lab.Eventually(t, lab.MaxWait, func() error {
					if st := other.Replication(); slices.ContainsFunc(st.Hosts, func(h cache.HostStatus) bool { return h.State != cache.HostCurrent }) {
						return fmt.Errorf("a host is not in sync: %+v", st)
					}
					return nil
				})
				l.write(other)
				l.await(hosts...)
				n.checkNothingRefused()
			}
			for _, n := range hosts {
				for i := range orders {
					want := fmt.Sprint(len(value))
					if i < len(hosts) {
						want = "0"
					}
					if got := must(t, target{n, database0, fmt.Sprint("order:", i)}, command("STRLEN")); got != want {
						t.Fatalf("STRLEN order:%d at %s = %s, want %s", i, n, got, want)
					}
				}
				n.awaitOutput("2 of 2 equal", "verify", database0)
			}
		})
	}
}
