// SPDX-License-Identifier: Apache-2.0

package keyspace_test

import (
	"testing"

	"lateral/internal/redis/keyspace"
	"lateral/internal/testutil/resptest"
)

// FuzzExport fuzzes the three messages that let the primary run a transaction on another host's local keys: the
// exported keys, the list of keys still needed, and the resulting writes.
func FuzzExport(f *testing.F) {
	n := resptest.NewNode(f)
	k := resptest.Keyspace(f, "0=Local,r:*=Replicated", func(name string) keyspace.Backend {
		if name != "Replicated" {
			name = "Local"
		}
		return n.Backend(name, true)
	})
	origin := resptest.NewClient(k)
	do(origin, "ZADD z 1 a")
	run := func(g *keyspace.OriginKeyspace) {
		c := resptest.NewClient(g.Keyspace)
		c.Session.Transaction().Run(true, func() {
			for _, request := range []string{"ZINCRBY z 1 a", "COPY z r:z", "EXPIRE z 100", "KEYS *"} {
				do(c, request)
			}
		})
	}
	missing := ""
	for round := range 2 {
		x, _ := keyspace.BeginExport(origin.Session)
		x.AddMissing(missing)
		encoded, _ := x.Encode()
		x.End()
		g, err := k.OriginKeyspace(string(encoded))
		if err != nil {
			f.Fatal(err)
		}
		run(g)
		if g.Incomplete() != (round == 0) {
			f.Fatalf("round %d: missing keys = %q, want some only in round 0", round, g.Missing())
		}
		f.Add(string(encoded), string(g.Missing()), string(g.Writes()))
		missing = string(g.Missing())
	}
	f.Fuzz(func(t *testing.T, export, missing, writes string) {
		if g, err := k.OriginKeyspace(export); err == nil {
			run(g)
		}
		x, _ := keyspace.BeginExport(origin.Session)
		defer x.End()
		x.AddMissing(missing)
		x.Commit(writes, func() {})
	})
}
