// SPDX-License-Identifier: Apache-2.0

//go:build !race

package borrow

// Checked reports whether this build overwrites memory after its loan has ended.
const Checked = false
