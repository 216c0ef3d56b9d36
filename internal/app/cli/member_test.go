// SPDX-License-Identifier: Apache-2.0

//go:build ci

package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/inspect"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/sim"
)

// The simulator and the test package cluster must use the same settings as real hosts that were set up with lateral
// invite and lateral join.
func TestTestClustersHaveTheDefaults(t *testing.T) {
	unused := net.JoinHostPort("127.0.0.1", fmt.Sprint(lab.Port(t)))
	var line strings.Builder
	streams := &console.Streams{Out: &console.Screen{Writer: &line}, Err: &console.Screen{Writer: io.Discard}}
	for i, joined := range []bool{false, true} {
		flags := memberFlags{Config: t.TempDir(), MeshPort: 7462, Locator: inspect.Locator{RuntimeDir: t.TempDir()}}
		enter := (&inviteCmd{Name: "sim", Address: []string{unused}, memberFlags: flags}).Run
		if joined {
			enter = (&joinCmd{Invitation: line.String(), memberFlags: flags}).Run
		}
		if err := enter(t.Context(), streams); err != nil {
			t.Fatal(err)
		}
		plan, err := (&service.Options{Config: []string{flags.Config}}).Resolve()
		if err != nil {
			t.Fatal(err)
		}
		simulated, err := sim.DefaultConfig(joined)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := portableSettings(t, simulated), portableSettings(t, plan.Config); got != want {
			t.Errorf("the simulator has\n%s\nand a host\n%s", got, want)
		}
		virtual, _, err := new(cluster.Options).Settings(i + 1)
		if err != nil {
			t.Fatal(err)
		}
		if got, want := portableSettings(t, virtual), portableSettings(t, plan.Config); got != want {
			t.Errorf("package cluster has\n%s\nand a host\n%s", got, want)
		}
	}
}

// A file that shares no region does not keep a host's databases out of a cluster.
func TestInviteWithFileWithoutEndpoint(t *testing.T) {
	flags := memberFlags{Config: t.TempDir(), Locator: inspect.Locator{RuntimeDir: t.TempDir()}}
	if err := os.WriteFile(filepath.Join(flags.Config, "cache.ccf"), []byte("lateral.MaxMemory=512M\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	discard := &console.Screen{Writer: io.Discard}
	invite := &inviteCmd{Address: []string{net.JoinHostPort("127.0.0.1", fmt.Sprint(lab.Port(t)))}, memberFlags: flags}
	if err := invite.Run(t.Context(), &console.Streams{Out: discard, Err: discard}); err != nil {
		t.Fatal(err)
	}
	plan, err := (&service.Options{Config: []string{flags.Config}}).Resolve()
	if err != nil {
		t.Fatal(err)
	}
	if r, _ := plan.Config.Region("RespDB5"); plan.Standalone() || r.Mode != ccf.ModeOrdered || !r.Persist {
		t.Errorf("standalone = %t, database 5 = %+v; want a shared database that is ordered and on disk", plan.Standalone(), r)
	}
}

// portableSettings returns c as JSON, without the values that differ between equivalent hosts: source positions, the
// secret, the inviter's address and FoundingHosts.
func portableSettings(t *testing.T, c *ccf.Config) string {
	regions := append([]ccf.Region{c.Default, c.OnDemand[0]}, c.Regions...)
	for i := range regions {
		regions[i].Where = ccf.Pos{}
	}
	l := *c.Auxiliaries[0].Lateral
	secured := l.Secured()
	l.Where, l.ClusterSecret, l.ClusterSecretFile = nil, "", ""
	clear(l.InvitedBy)
	l.FoundingHosts = 0
	text, err := json.Marshal([]any{regions, len(c.Auxiliaries), l, secured})
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
