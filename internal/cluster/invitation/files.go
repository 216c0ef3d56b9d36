// SPDX-License-Identifier: Apache-2.0

package invitation

import (
	"bytes"
	"path/filepath"

	"lateral/internal/base/textfmt"
)

// Marker comments that show that a lateral command has edited a cache.ccf. Files from earlier
// releases contain the same text.
const (
	// EnteredComment precedes the lines that lateral invite and lateral join write.
	EnteredComment = `# The cluster of this host. "lateral invite" prints the line that adds another.`
	// LeftComment precedes the line that keeps a host standalone after lateral leave. lateral
	// invite and lateral join remove both the comment and the line.
	LeftComment = `# This host has left its cluster. "lateral invite" and "lateral join" remove the next line.`
)

// HasComment reports whether the contents of a cache.ccf, in any text encoding, contain comment.
func HasComment(file []byte, comment string) bool {
	return bytes.Contains(textfmt.Decode(file), []byte(comment))
}

// GrantFile returns the path of a marker file next to the given cache.ccf. The commands "lateral
// invite" and "lateral join" create the file to allow the next start to found a cluster. They
// cannot know which state directory that start will use. So the server moves the permission into
// its state directory, and then removes or empties the file.
func GrantFile(config string) string { return filepath.Join(filepath.Dir(config), ".founder") }
