// SPDX-License-Identifier: Apache-2.0

//go:build !race && !invariants

package invariant

// Enabled reports whether invariants are checked, as they are with the race detector or the build
// tag "invariants".
const Enabled = false
