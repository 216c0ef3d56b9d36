// SPDX-License-Identifier: Apache-2.0

//go:build ci

package transfer

import (
	"fmt"
	"path/filepath"
	"regexp"
	"testing"
)

// loadLibrary loads a library with one function of the same name, which returns version.
func (c *client) loadLibrary(name string, version int) {
	c.do("FUNCTION", "LOAD", "REPLACE", fmt.Sprintf("#!lua name=%s\nredis.register_function('%[1]s', function() return %d end)", name, version))
}

func TestLibrariesGoInAndOut(t *testing.T) {
	source := redis8.startSource(t)
	dial(t, source.Addr()).loadLibrary("app", 1)
	node := startService(t, "")
	c := dial(t, node.addr)
	c.loadLibrary("app", 2)
	c.loadLibrary("own", 3)
	node.run("import", "--once", "redis://"+source.Addr()).expect(2, "--merge")
	c.until("FCALL app 0", "2")
	node.run("import", "--once", "--merge", "--yes", "redis://"+source.Addr()).expect(0)
	c.until("FCALL app 0", "1")

	file := filepath.Join(t.TempDir(), "out.rdb")
	node.run("backup", file).expect(0)
	redis8.load(t, file).until("FCALL own 0", "3")
	c.loadLibrary("app", 4)
	restored := node.run("restore", file, "--replace", "--json")
	restored.expect(0)
	c.until("FCALL app 0", "1")
	node.run("restore", regexp.MustCompile(`before-restore-[\w-]+`).FindString(restored.String()), "--replace").expect(0)
	c.until("FCALL app 0", "4")
}

func TestLibrariesAreFollowed(t *testing.T) {
	f := prepareImport(t, redis8.startSource(t), startService(t, ""))
	f.target.loadLibrary("own", 1)
	f.start("--map-db", "3:4").awaitFollowing()
	f.source.loadLibrary("app", 2)
	payload := f.source.do("FUNCTION", "DUMP").Text
	expectLibraries := func(step string, want int) {
		f.source.do("SET", "step", step)
		f.target.until("GET step", step)
		if got := len(f.target.do("FUNCTION", "LIST").Items); got != want {
			t.Errorf("after %s, the target has %d libraries, want %d", step, got, want)
		}
	}
	expectLibraries("LOAD", 2)
	f.source.script("FUNCTION FLUSH")
	expectLibraries("FLUSH", 1)
	f.source.do("FUNCTION", "RESTORE", payload, "FLUSH")
	expectLibraries("RESTORE", 2)
	f.source.script("FUNCTION DELETE app")
	expectLibraries("DELETE", 1)
	// Without --merge, the import fails instead of replacing the target's own library.
	f.source.loadLibrary("own", 5)
	f.process.expect(2, "--merge")
	f.target.until("FCALL own 0", "1")
}
