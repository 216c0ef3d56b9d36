// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package demo

// allowBackground does nothing on systems without job control.
func allowBackground() {}
