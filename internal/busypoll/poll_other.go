// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package busypoll

const supported = false

func readable([]int) bool { return true }
