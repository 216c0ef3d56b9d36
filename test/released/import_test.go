// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"fmt"
	"testing"

	"lateral/internal/testutil/release"
)

// Either build's lateral import restores the release's backup into a node of either build. Builds that
// can share databases are tested in one cluster.
func TestImport(t *testing.T) {
	eachRelease(t, release.Invitations, func(t *testing.T, p pair) {
		if p.Has(release.SharedDatabases) {
			importAtEach(t, p, newDefaultCluster(t, p.old, p.current))
			return
		}
		importAtEach(t, p, newDefaultCluster(t, p.old))
		importAtEach(t, p, newDefaultCluster(t, p.current))
	})
}

func importAtEach(t *testing.T, p pair, c *cluster) {
	must := func(reply any, err error) string {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(reply)
	}
	do := func(n *node, words ...any) string {
		t.Helper()
		return must(n.resp[database0.name].Do(t.Context(), words...).Result())
	}
	first := c.nodes[0]
	do(first, "RPUSH", "queue", "a", "b")
	must(first.run(p.old, "backup", first.Path("dump.rdb")))
	for _, n := range c.nodes {
		for _, b := range []build{p.old, p.current} {
			do(n, "RENAME", "queue", "other")
			must(n.run(b, "import", first.Path("dump.rdb"), "--flush"))
			for _, reader := range c.nodes {
				if got := do(reader, "DBSIZE") + do(reader, "LRANGE", "queue", 0, -1); got != "1[a b]" {
					t.Errorf("after the import of %s at %s, %s has %s", b.name, n, reader, got)
				}
			}
		}
	}
}
