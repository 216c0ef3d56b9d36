// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"io/fs"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// BuildSetting returns the value of a build flag or variable of the test binary, such as "-tags".
// It returns "" if the setting is absent.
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

// DependOnSource keeps go test from reusing a cached result after any source file has changed. Call
// it in a test that starts another process to read or build the source. It works by listing the
// repository's directories, which go test records as inputs of the test.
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
