// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// pinned returns the version of a tool from .ci/versions, the one place for them.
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
