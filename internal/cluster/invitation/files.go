// SPDX-License-Identifier: Apache-2.0

package invitation

import (
	"bytes"
	"path/filepath"

	"lateral/internal/base/textfmt"
)

// The comments by which a cache.ccf shows that a command has written it. Files of earlier releases have the same.
const (
	// EnteredComment stands above the lines of lateral invite and lateral join.
	EnteredComment = `# The cluster of this host. "lateral invite" prints the line that adds another.`
	// LeftComment stands above the line that keeps a host alone after lateral leave. invite and join remove both.
	LeftComment = `# This host has left its cluster. "lateral invite" and "lateral join" remove the next line.`
)

// HasComment reports whether a cache.ccf, in any encoding, has one of these comments.
func HasComment(file []byte, comment string) bool {
	text, _ := textfmt.Decode(file)
	return bytes.Contains(text, []byte(comment))
}

// GrantFile returns the file beside a cache.ccf by which lateral invite and lateral join let the next start
// found a cluster. The commands cannot know the state directory of that start, so the server moves the
// right there, and then removes or empties the file.
func GrantFile(config string) string { return filepath.Join(filepath.Dir(config), ".founder") }
