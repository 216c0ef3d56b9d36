// SPDX-License-Identifier: Apache-2.0

//go:build ci && !race

package sim

// few is the number of simulations that TestSchedules runs with LATERAL_EXHAUSTIVE, unless -rounds is
// given.
const few = 26
