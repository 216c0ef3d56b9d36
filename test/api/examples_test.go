// SPDX-License-Identifier: Apache-2.0

package api

import (
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// The examples show that the public API is sufficient. They are inside the module, so the compiler
// would let them import internal packages.
func TestExamplesUseOnlyThePublicAPI(t *testing.T) {
	for _, pattern := range []string{"example*_test.go", "*/example*_test.go", "examples/*/*.go"} {
		paths, err := filepath.Glob(filepath.Join(lab.Root(t), pattern))
		if err != nil || len(paths) == 0 {
			t.Fatalf("files that match %s = %q, %v; want some", pattern, paths, err)
		}
		for _, path := range paths {
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ImportsOnly)
			if err != nil {
				t.Fatal(err)
			}
			for _, spec := range file.Imports {
				if strings.HasPrefix(spec.Path.Value, `"lateral/internal/`) {
					t.Errorf("%s imports %s, which a user's program cannot import", path, spec.Path.Value)
				}
			}
		}
	}
}
