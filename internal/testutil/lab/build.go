// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"io/fs"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// BuildSetting returns a flag or a variable with which the test was built, or "".
func BuildSetting(key string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == key {
				return s.Value
			}
		}
	}
	return ""
}

// Race reports whether the race detector is on.
func Race() bool { return BuildSetting("-race") == "true" }

// DependOnSource is for a test that has another process read or build the source. It lists the
// directories of the repository, so go test reuses no result after a file in them has changed.
func DependOnSource(t testing.TB) {
	t.Helper()
	root := Root(t)
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && path != root && strings.HasPrefix(d.Name(), ".") {
			return filepath.SkipDir
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
