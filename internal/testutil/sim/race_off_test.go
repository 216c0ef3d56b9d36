// SPDX-License-Identifier: Apache-2.0

//go:build ci && !race

package sim

// few is how many schedules an exhaustive run has without -rounds.
const few = 26
