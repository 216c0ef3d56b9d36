// SPDX-License-Identifier: Apache-2.0

//go:build ci && simseed

package sim

// seeded reports whether this is the seeded build.
const seeded = true

// seedRuntime is in the runtime of this build, see overlay_test.go.
func seedRuntime(seed uint64)

// enterProcess assigns the calling goroutine to a simulated process, or with 0 to none, and returns
// the previous process. It blocks while the new process is paused.
func enterProcess(process uint8) (left uint8)

// pauseProcess suspends the goroutines of a process at their next blocking operation, or resumes
// them.
func pauseProcess(process uint8, paused bool)
