// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package released

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/program"
)

// A node that restarts from its files does not resurrect keys that a peer running a release has
// removed meanwhile.
func TestPersistAlongsideRelease(t *testing.T) {
	eachRelease(t, 0, func(t *testing.T, p pair) {
		kept := region{plain.name, plain.auxiliaries, []string{persist}}
		c := newCluster(t, layout{hosts: 2, regions: []region{kept}})
		current, old := c.nodes[0], c.nodes[1]
		old.layout.regions = []region{plain} // the release runs without Persist
		current.start(p.current)
		old.start(p.old)
		c.awaitMesh()
		l := newLedger(t, kept, samplesOf(p.Release))
		for _, end := range []func(){current.Stop, func() { current.Proc.Kill() }} {
			l.create(current)
			l.create(old)
			l.await(c.nodes...)
			current.awaitDisk()
			end()
			l.change(old) // this removes some of the samples
			current.start(p.current)
			current.Proc.WaitLine(" clean_stop=", lab.MaxWait)
			c.awaitMesh()
			l.await(c.nodes...)
			l.check(old)
		}

		// Data restored from the files alone is synced to the release.
		current.awaitDisk()
		old.Proc.Kill()
		current.Proc.Kill()
		current.start(p.current)
		current.AwaitReady()
		l.check(current)
		old.start(p.old)
		c.awaitMesh()
		l.await(c.nodes...)
	})
}

// awaitDisk waits until the node reports all its changes as on disk, and returns that report.
func (n *node) awaitDisk() (p *cache.PersistenceStatus) {
	n.T.Helper()
	lab.Eventually(n.T, lab.MaxWait, func() error {
		st, err := n.HTTP.Status(n.T.Context())
		if err != nil {
			return err
		}
		p = st.Persistence
		if p.Behind > 0 {
			return fmt.Errorf("the disk of %s is %v behind", n, p.Behind)
		}
		return nil
	})
	return p
}

var writeFormat = flag.Bool("write-format", false, "write the files of TestPersistFormat, if they do not exist")

// formatDir holds a snapshot and a log of format version 1. Never regenerate them; add a new directory for a new version.
const formatDir = "testdata/persist-v1"

// formatKeys lists the keys stored in formatDir, with the commands that wrote them before and after the snapshot.
var formatKeys = []struct {
	key           string
	snapshot, log action
	read          action
	want          string
}{
	{"string", command("SET", "old"), command("APPEND", "er"), command("GET"), "older"},
	{"counter", command("INCRBY", 40), command("INCRBY", 2), command("GET"), "42"},
	{"untouched", command("SET", "\x00\xff"), nil, command("GET"), "\x00\xff"},
	{"new", nil, command("SET", "v"), command("GET"), "v"},
	{"deleted", command("SET", "v"), command("DEL"), command("EXISTS"), "0"},
	{"expired", command("SET", "v"), command("EXPIRE", days(1)), command("EXISTS"), "0"},
	{"lifetime", command("SET", "v"), command("EXPIREAT", 4102444800), command("EXPIRETIME"), "4102444800"},
	{"hash", command("HSET", "a", 1, "b", 2), command("HDEL", "a"), fields, "map[b:2]"},
	{"set", command("SADD", "a", "b"), command("SADD", "c"), members, "[a b c]"},
	{"sorted", command("ZADD", 2, "a", 3, "b"), command("ZADD", 1, "b"), command("ZRANGE", 0, -1, "WITHSCORES"), "[b 1 a 2]"},
	{"list", command("RPUSH", "a", "b", "c"), command("LPOP"), command("LRANGE", 0, -1), "[b c]"},
	{"stream", command("XADD", "1-1", "f", "a"), command("XADD", "2-1", "f", "b"), command("XRANGE", "-", "+"), "[[1-1 [f a]] [2-1 [f b]]]"},
	{"tagged", put("v", &cache.Attributes{Eternal: true, Tags: mustJoin("t")}), nil, get, "v #t"},
}

func mustJoin(tags ...string) string {
	joined, err := cache.JoinTags(tags...)
	if err != nil {
		panic(err)
	}
	return joined
}

var formatRegions = []region{
	{"Local", "", []string{persist}},
	{"Replicated", "LTCP", []string{persist}},
	{"Ordered", "LTCP", []string{persist, orderedMode}},
}

// The current build reads the checked-in snapshot and log of format version 1.
func TestPersistFormat(t *testing.T) {
	lab.Long(t)
	if _, err := os.Stat(formatDir); err != nil && *writeFormat {
		writeFormatFiles(t)
	}
	n := newCluster(t, layout{hosts: 1, regions: formatRegions}).nodes[0]
	if err := os.CopyFS(n.Path("state/s.data"), os.DirFS(formatDir)); err != nil {
		t.Fatal(err)
	}
	n.start(currentBuild(t))
	n.AwaitReady()
	for _, r := range formatRegions {
		for _, k := range formatKeys {
			if got, err := (target{n, r.name, k.key}).perform(k.read); got != k.want {
				t.Errorf("%s of %s is %q, want %q: %v", k.key, r.name, got, k.want, err)
			}
		}
	}
	for warning, cause := range n.awaitDisk().Causes {
		if cause.Code == "unrestored" {
			t.Errorf("files of format version 1 were rejected: %s", warning)
		}
	}
}

func writeFormatFiles(t *testing.T) {
	n := newCluster(t, layout{hosts: 1, regions: formatRegions}).nodes[0]
	n.Write("clock", "-87600h") // backdate the files, because a node refuses files from the future
	t.Setenv(program.ClockFile, n.Path("clock"))
	defer os.Remove(n.Path("clock"))
	n.start(currentBuild(t))
	n.AwaitReady()
	do := func(region, key string, act action) {
		if act == nil {
			return
		}
		if _, err := (target{n, region, key}).perform(act); err != nil {
			t.Fatal(err)
		}
	}
	for _, r := range formatRegions {
		for _, k := range formatKeys {
			do(r.name, k.key, k.snapshot)
		}
	}
	do("Local", "ballast", command("SET", strings.Repeat("b", 1<<20))) // deleting this large value triggers a snapshot
	do("Local", "ballast", command("DEL"))
	lab.Eventually(t, lab.MaxWait, func() error {
		if n.awaitDisk().Snapshots == 0 {
			return fmt.Errorf("%s has written no snapshot", n)
		}
		return nil
	})
	for _, r := range formatRegions {
		for _, k := range formatKeys {
			do(r.name, k.key, k.log)
		}
	}
	n.Stop()
	if err := os.CopyFS(formatDir, os.DirFS(n.Path("state/s.data"))); err != nil {
		t.Fatal(err)
	}
	os.Remove(filepath.Join(formatDir, "lock"))
}
