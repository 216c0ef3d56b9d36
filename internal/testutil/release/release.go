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
	return Release{Name: "5c49f551", Commit: "5c49f55141c6a093ceb48cef1285cff1403dd5a3"}
}
