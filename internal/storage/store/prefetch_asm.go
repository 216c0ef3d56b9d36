// SPDX-License-Identifier: Apache-2.0

//go:build amd64 || arm64

package store

// prefetch asks the CPU to load the cache line at address p, and returns without waiting.
//
//go:noescape
func prefetch(p uintptr)
