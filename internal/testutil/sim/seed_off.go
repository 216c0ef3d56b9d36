// SPDX-License-Identifier: Apache-2.0

//go:build ci && !simseed

package sim

const seeded = false

// seedRuntime does nothing: the runtime of this build does not draw from seeds.
func seedRuntime(uint64) {}

// Only the runtime of the seeded build can pause a process.

func enterProcess(uint8) (left uint8) { return 0 }
func pauseProcess(uint8, bool)        {}
