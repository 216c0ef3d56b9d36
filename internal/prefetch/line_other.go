// SPDX-License-Identifier: Apache-2.0

//go:build !amd64 && !arm64

package prefetch

// Line does nothing on this architecture.
func Line(uintptr) {}
