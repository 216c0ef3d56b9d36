// SPDX-License-Identifier: Apache-2.0

package acceptance

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
	"lateral/web"
)

// A newcomer is a host on which lateral is called without a file or a flag.
type newcomer struct{ keeper }

func newNewcomer(t *testing.T, h *lab.Host) *newcomer {
	n := &newcomer{keeper{Host: h, t: t}}
	n.http = web.NewClient("lateral", n.path("run/lateral.sock"))
	t.Cleanup(n.http.Close)
	dial := func(ctx context.Context, network, addr string) (conn net.Conn, err error) {
		h.Do(func() { conn, err = new(net.Dialer).DialContext(ctx, network, addr) })
		return conn, err
	}
	n.dbs[0] = redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379", Dialer: dial, ReadTimeout: lab.Patience})
	t.Cleanup(func() { n.dbs[0].Close() })
	return n
}

// shell returns the arguments of env for a command line that the user of the host types.
func (n *newcomer) shell(line string) []string {
	return []string{"HOME=" + n.Dir, "XDG_CONFIG_HOME=", "XDG_STATE_HOME=" + n.path("state"), "LATERAL_RUNTIME_DIR=" + n.path("run"),
		"CONFIGURATION_DIRECTORY=" + n.path("etc"), "PATH=" + filepath.Dir(binary), "/bin/sh", "-c", "exec " + line}
}

func (n *newcomer) typeIn(line string) string { return n.Run("env", n.shell(line)...) }

func (n *newcomer) run() {
	n.proc = n.Start("env", n.shell("lateral run")...)
	n.proc.WaitLine("Add a host", lab.Patience)
}

func (n *newcomer) invite() string {
	out := n.typeIn("lateral invite")
	line, _, _ := strings.Cut(out[strings.Index(out, "lateral join "):], "\n")
	return line
}

// TestInvitation follows the README, beside another installation in the same network.
func TestInvitation(t *testing.T) {
	for name, options := range map[string]lab.Options{
		"multicast":  {Hosts: 3, Route: netip.MustParsePrefix("224.0.0.0/4")},
		"by address": {Hosts: 3, NoRoute: true},
	} {
		t.Run(name, func(t *testing.T) {
			hosts := lab.New(t, options).Hosts
			a, b, staging := newNewcomer(t, hosts[0]), newNewcomer(t, hosts[1]), newNewcomer(t, hosts[2])
			a.run()
			if tcp, udp := a.Listening(), a.Bound(); len(tcp) != 1 || tcp[0].Local.String() != "127.0.0.1:6379" || len(udp) > 0 {
				t.Errorf("a node alone listens at %v and %v", tcp, udp)
			}
			a.writeSessions(0, 0, 10)
			staging.invite()
			staging.run()

			capture := a.Capture(nil)
			b.typeIn(a.invite())
			b.run()
			both := []*newcomer{a, b}
			awaitBoth := func() {
				for _, n := range both {
					n.awaitReady()
					n.awaitOutput("mesh", 0, "mesh complete: 1 of 1 links, 2 nodes")
				}
			}
			awaitBoth()
			b.expectSessions(0, 0, 10)
			capture.Stop()
			if capture.Count(nil) == 0 || capture.Contains([]byte(sessionKey(1))) {
				t.Error("the sessions were not sent encrypted")
			}
			staging.awaitReady()
			must(t, staging.dbs[0].FlushAll(t.Context()).Err())

			written := 10
			for i, killed := range both {
				killed.proc.Kill()
				both[1-i].writeSessions(0, written, written+10)
				written += 10
				killed.run()
				awaitBoth()
				killed.expectSessions(0, 0, written)
			}
			awaitDisks(t, &a.keeper, &b.keeper)
			a.proc.Kill()
			b.proc.Kill()
			b.run()
			a.run()
			awaitBoth()
			a.expectSessions(0, 0, written)
			b.expectSessions(0, 0, written)
			staging.awaitOutput("mesh", 0, "1 node")
			if out := a.mustRun("mesh"); strings.Contains(out, "refused") {
				t.Errorf("the other installation is reported:\n%s", out)
			}

			must(t, b.dbs[0].FlushAll(t.Context()).Err())
			b.proc.WaitLine(`msg="a client flushes" command=FLUSHALL client=127.0.0.1:`, lab.Patience)
			for _, n := range both {
				n.proc.WaitLine(fmt.Sprintf(`msg="region flushed" region=RespDB0 keys=%d written_by=oxgw0`, written), lab.Patience)
			}
		})
	}
}
