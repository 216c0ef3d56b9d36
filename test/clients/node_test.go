// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// node holds the temporary copy of test/clients/node in which the npm modules are installed.
var node struct {
	once
	dir string
}

// needNode installs the Node.js clients and their npm modules once per run, and returns their directory.
func needNode(t *testing.T) (dir string) {
	t.Helper()
	tool(t, "node", "apt-get install nodejs npm")
	npm := tool(t, "npm", "apt-get install nodejs npm")
	files := []string{manifest(t, "node/package.json"), source(t, "node/app.mjs"), source(t, "node/client.js"), source(t, "node/failover.js")}
	sessions := snippet(t, "sessions.mjs")
	node.do(t, func() error {
		node.dir = filepath.Join(filepath.Dir(binary), "node")
		if err := os.Mkdir(node.dir, 0o755); err != nil {
			return err
		}
		for _, f := range files {
			text, err := os.ReadFile(f)
			if err == nil {
				err = os.WriteFile(filepath.Join(node.dir, filepath.Base(f)), text, 0o644)
			}
			if err != nil {
				return err
			}
		}
		if out, err := exec.Command(npm, "install", "--prefix", node.dir, fmt.Sprint("--prefer-offline=", !*newest), "--no-audit", "--no-fund", "--silent").CombinedOutput(); err != nil {
			return fmt.Errorf("npm install: %w\n%s", err, out)
		}
		return os.WriteFile(filepath.Join(node.dir, "sessions.mjs"), []byte(sessions), 0o644)
	})
	return node.dir
}

// node-redis must work across two hosts in RESP2 and RESP3, including client-side caching in RESP3.
func TestNodeRedis(t *testing.T) {
	lab.Long(t)
	t.Parallel()
	dir := needNode(t)
	s := newSite(t)
	cmd := s.a.Command("node", filepath.Join(dir, "client.js"), "redis://127.0.0.1:6379/0", socket(s.b))
	if out := s.output(cmd); !strings.Contains(out, "RESP2 done\nRESP3 done\n") {
		t.Errorf("client.js: %s", out)
	}
}
