// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux && !race

package exact

const raceDetector = false
