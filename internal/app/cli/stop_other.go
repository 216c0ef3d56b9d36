// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package cli

func listenerPID(string) (pid int, known bool) { return 0, false }
