// SPDX-License-Identifier: Apache-2.0

//go:build race

package region

const raceEnabled = true
