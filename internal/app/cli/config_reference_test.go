// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"os"
	"path/filepath"
	"testing"

	"lateral/internal/base/ccf"
)

// docs/jcs/configuration.md must match the generated configuration reference. The -update flag rewrites the page.
func TestConfiguration(t *testing.T) {
	t.Parallel()
	path := filepath.Join(root, "docs", "jcs", "configuration.md")
	want := referenceMarkdown(ccf.Reference())
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/jcs/configuration.md is outdated: run go test ./internal/app/cli -run TestConfiguration -update")
	}
}
