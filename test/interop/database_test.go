// SPDX-License-Identifier: Apache-2.0

//go:build ci

package interop

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// A Java node that has a region of a database's name changes nothing in the database and receives nothing from it.
// status fails, and names the line that would share the region.
func TestDatabaseIsNotShared(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, g generation) {
		a, b := lab.Port(t), lab.Port(t)
		const mode = "jcs.region.alpha.cacheattributes.Mode="
		p := runProgram(t, node{g: g, port: a, peers: []int{b}, more: []string{mode + "ordered"}})
		j := start(t, node{g: g, port: b, peers: []int{a}})
		p.linked(g)
		p.redis("MSET", "kept", "mine", "secret", "mine")
		j.want("ok", "put alpha s:kept s:theirs")
		j.want("ok", "put alpha s:new s:theirs")
		j.want("ok", "remove alpha s:kept")

		// A link delivers in order, so the operations on alpha have arrived by the time that this put has.
		reaches(t, "Java to Lateral", 1, func(k string) { j.want("ok", "put beta s:%s s:v", k) },
			func(k string) bool { return strings.Contains(p.lateral("keys", "beta"), k) })
		if kept, keys := p.redis("GET", "kept"), p.redis("DBSIZE"); kept != "mine" || keys != "2" {
			t.Errorf("the database has %s keys, and kept is %q; want 2 keys and mine", keys, kept)
		}
		if got := j.get("alpha", "s:secret"); got == "s:mine" {
			t.Error("the Java node has read a key of the database")
		}
		eventually(t, "status fails", func() bool {
			status := exec.Command(p.binary, "status")
			status.Env = append(os.Environ(), "LATERAL_RUNTIME_DIR="+p.dir)
			out, err := status.CombinedOutput()
			return err != nil && strings.Contains(string(out), mode+"replicate")
		})
	})
}
