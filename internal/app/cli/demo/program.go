// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"os"
	"os/exec"

	"lateral/internal/base/textfmt"
)

// ownProgram returns the word with which a shell starts this program. After go run, or with a
// program that is not installed, that is its path.
func ownProgram() string {
	const name = "lateral"
	own, err := os.Executable()
	if err != nil {
		return name
	}
	if installed, err := exec.LookPath(name); err == nil && isSameFile(own, installed) {
		return name
	}
	return textfmt.ShellQuote(own)
}

func isSameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}
