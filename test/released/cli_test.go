// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// Each build's command-line tool works with the other build's service, as it must between a package
// upgrade and the restart. Messages may be reworded, so only exit statuses, data and names are
// compared.
func TestCommandLine(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		p.bothWays(t, func(t *testing.T, service, installed build) {
			c := newCluster(t, layout{hosts: 2, regions: []region{sessions}})
			c.startAll(service)
			c.awaitMesh()
			n, peer := c.nodes[0], c.nodes[1]
			// A command may time out and be retried, so each must be idempotent.
			prints := func(line, want string) {
				t.Helper()
				lab.Eventually(t, lab.MaxWait, func() error {
					out, err := n.run(installed, strings.Fields(line)...)
					if err == nil && !strings.Contains(out, want) {
						return fmt.Errorf("lateral %s of %s at %s does not print %q:\n%s", line, installed.name, n, want, out)
					}
					return err
				})
			}
			prints("ready", "")
			prints("mesh --nodes 2", "")
			prints("mesh --json", peer.Name)
			if service.name == p.old.name {
				prints("status", peer.Name)
			}

			written := target{peer, sessions.name, "written"}
			prints("put Sessions written by-cli --tag t --max-life 96h --max-idle 48h", "")
			awaitAnswer(t, written, "by-cli life=96h0m0s idle=48h0m0s #t", get)

			stored := target{peer, sessions.name, "stored"}
			must(t, stored, command("SET", "by-resp"))
			prints("get Sessions stored", "by-resp")
			prints("keys Sessions", "stored\nwritten\n")
			prints("touch Sessions stored", "")
			prints("why Sessions stored", peer.Name)
			prints("verify Sessions", "")
			prints("stats", sessions.name)
			prints("loglevel warn", "")
			prints("loglevel", "warn")

			prints("rm Sessions written", "")
			awaitAnswer(t, written, gone, get)
			prints("clear Sessions", "")
			awaitAnswer(t, stored, gone, get)
		})
	})
}
