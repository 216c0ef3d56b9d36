// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"encoding/base64"
	"fmt"
	"testing"

	"lateral/internal/base/javaser"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// objectKey returns the Redis keys of two equal Java lists, and their readable name. The shared list
// references one String twice, while the canonical list has two equal Strings.
func objectKey(t *testing.T, id string) (shared, canonical, readable string) {
	text := &javaser.String{S: id}
	name := func(second javaser.Value) string {
		stream, err := javaser.Encode(javaser.List([]javaser.Value{text, second}))
		if err != nil {
			t.Fatal(err)
		}
		return "java:java.util.ArrayList:" + base64.RawURLEncoding.EncodeToString(stream)
	}
	return name(text), name(&javaser.String{S: id}), fmt.Sprintf("java:java.util.ArrayList{size=2,(0x00000002,%q,%[1]q)}", id)
}

func TestObjectKeysInMesh(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		c := newCluster(t, layout{hosts: 2, regions: []region{plain}})
		old, current := c.nodes[0], c.nodes[1]
		old.start(p.old)
		current.start(p.current)
		c.awaitMesh()
		shared, canonical, readable := objectKey(t, "7")
		at := func(n *node, key string) target { return target{n, plain.name, key} }

		must(t, at(current, canonical), command("SET", "first"))
		awaitAnswer(t, at(current, shared), "first", command("GET"))
		awaitAnswer(t, at(old, canonical), "first", command("GET"))
		must(t, at(old, shared), command("SET", "second"))
		awaitAnswer(t, at(current, canonical), "second", command("GET"))
		current.awaitOutput("second", "get", plain.name, readable)
		current.awaitOutput("removed 1", "rm", plain.name, readable)
		for _, n := range c.nodes {
			awaitAnswer(t, at(n, shared), "0", command("EXISTS", canonical))
		}

		shared, canonical, _ = objectKey(t, "8")
		must(t, at(current, canonical), command("SET", "41"))
		must(t, at(current, shared), command("INCR"))
		awaitAnswer(t, at(old, canonical), "42", command("GET"))
		current.awaitOutput("42", "get", plain.name, shared)

		for _, verb := range []string{"DEL", "take"} {
			shared, canonical, _ = objectKey(t, verb)
			must(t, at(old, shared), command("SET", "1"))
			awaitAnswer(t, at(current, canonical), "1", command("GET"))
			must(t, at(current, canonical), command("INCR"))
			awaitAnswer(t, at(old, shared), "2", command("GET"))
			if verb == "DEL" {
				must(t, at(current, canonical), command(verb))
			} else {
				current.awaitOutput("2", verb, plain.name, canonical)
			}
			awaitAnswer(t, at(old, shared), "0", command("EXISTS"))
		}
		lab.Eventually(t, lab.MaxWait, func() error {
			_, err := current.run(p.current, "verify", plain.name, "--repair") // as the periodic sync would
			return err
		})
		awaitEqual(t, old, plain)
	})
}

func TestObjectKeysInFiles(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		regions := []region{swapped, logged}
		if p.Has(release.Persist) {
			regions = append(regions, region{"Persisted", "LTCP", []string{persist}})
		}
		n := newCluster(t, layout{hosts: 1, regions: regions}).nodes[0]
		shared, canonical, readable := objectKey(t, "7")
		n.start(p.old)
		n.AwaitReady()
		for _, r := range regions {
			must(t, target{n, r.name, shared}, command("SET", "stored"))
		}
		n.Stop()
		n.start(p.current)
		n.AwaitReady()
		for _, r := range regions {
			awaitAnswer(t, target{n, r.name, canonical}, "stored", command("GET"))
			n.awaitOutput(readable, "keys", r.name)
			n.awaitOutput("stored", "get", r.name, readable)
			awaitAnswer(t, target{n, r.name, shared}, "stored", command("GET"))
			n.awaitOutput("removed 1", "rm", r.name, readable)
			awaitAnswer(t, target{n, r.name, shared}, "0", command("EXISTS"))
		}
	})
}
