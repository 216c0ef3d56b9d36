// SPDX-License-Identifier: Apache-2.0

// Package release builds the latest release of Lateral from the git history, for the tests of a
// rolling upgrade and of the public API.
package release

// A Release is a released commit.
type Release struct {
	Name   string // reported by the binary as its version
	Commit string // the full hash, because an abbreviation can become ambiguous
}

// Latest returns the newest release.
func Latest() Release {
	return Release{Name: "e2c1e59c", Commit: "e2c1e59c90d77f1155be6c52b719cc13bde2a114"}
}
