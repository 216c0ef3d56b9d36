// SPDX-License-Identifier: Apache-2.0

// Command lateral is the program with a clock that tests can set: see program.Build.
package main

import (
	"os"

	"lateral/internal/app/cli"
	"lateral/internal/testutil/program"
)

func main() { os.Exit(cli.Main(program.Clock())) }
