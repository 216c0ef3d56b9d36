// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// pinned returns a tool's version from .ci/versions, where all tool versions are pinned.
func pinned(tool string) (string, error) {
	file := filepath.Join(root(), ".ci", "versions")
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	for line := range strings.Lines(string(text)) {
		if version, ok := strings.CutPrefix(line, tool+"="); ok {
			return strings.TrimSpace(version), nil
		}
	}
	return "", fmt.Errorf("%s has no line %s=VERSION", file, tool)
}
