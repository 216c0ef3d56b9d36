// SPDX-License-Identifier: Apache-2.0

//go:build ci && simseed

package sim

// seeded reports whether this is the seeded build.
const seeded = true

// seedRuntime is in the runtime of this build, see overlay_test.go.
func seedRuntime(seed uint64)

// enterProcess makes the goroutine one of a simulated process, or with 0 of none. It waits while that is paused.
func enterProcess(process uint8) (left uint8)

// pauseProcess holds the goroutines of a process at their next wait, or lets them go on.
func pauseProcess(process uint8, paused bool)
