// SPDX-License-Identifier: Apache-2.0

//go:build ci && simseed

package sim

// seeded reports whether this is the seeded build.
const seeded = true

// seedRuntime is in the runtime of this build, see overlay_test.go.
func seedRuntime(seed uint64)
