// SPDX-License-Identifier: Apache-2.0

//go:build !unix

package demo

// allowBackground has nothing to do without job control.
func allowBackground() {}
