// SPDX-License-Identifier: Apache-2.0

//go:build race || invariants

package invariant

// Enabled reports whether this is a checking build.
const Enabled = true
