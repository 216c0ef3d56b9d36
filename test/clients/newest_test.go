// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

var newest = flag.Bool("newest", false, "install the newest release of each client instead of the pinned one")

// unpinning has, for each list of packages, a pattern for a pinned version and its replacement.
var unpinning = map[string][2]string{
	"python/requirements.txt": {`==.*`, ""},
	"node/package.json":       {`"\d+\.\d+\.\d+"`, `"latest"`},
	"java/pom.xml":            {`<version>\d+\.[^<]*`, "<version>RELEASE"},
	"go/go.mod":               {`(go-redis/v9|valkey-go) v.*`, "$1 latest"},
}

// manifest returns the path of a list of packages. With -newest, it is a copy without pinned versions.
func manifest(t *testing.T, name string) string {
	t.Helper()
	if !*newest {
		return source(t, name)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	text = regexp.MustCompile(unpinning[name][0]).ReplaceAll(text, []byte(unpinning[name][1]))
	if filepath.Ext(name) == ".xml" { // jdk.Jars caches the jars by the text of the file
		text = fmt.Appendf(text, "<!-- %s -->\n", time.Now().Format(time.DateOnly))
	}
	path := filepath.Join(t.TempDir(), filepath.Base(name))
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}
