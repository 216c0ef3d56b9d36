// SPDX-License-Identifier: Apache-2.0

// Command lateral is a build of the lateral program whose clock tests can shift. See program.Build.
package main

import (
	"os"

	"lateral/internal/app/cli"
	"lateral/internal/testutil/program"
)

func main() { os.Exit(cli.Main(program.Clock())) }
