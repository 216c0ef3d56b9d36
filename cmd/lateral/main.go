// SPDX-License-Identifier: Apache-2.0

// Command lateral runs and inspects the services of a Lateral cluster. The subcommands are
// implemented in internal/app/cli, and the service that lateral run starts is in
// internal/app/service.
package main

import (
	"os"
	"time"

	"lateral/internal/app/cli"
)

// wall is the clock of the node that lateral run starts. Nil means the system clock. A build with
// an overlay (go build -overlay) can set it in an init function.
var wall func() time.Time

func main() { os.Exit(cli.Main(wall)) }
