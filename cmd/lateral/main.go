// SPDX-License-Identifier: Apache-2.0

// Command lateral runs and inspects services of a clustered cache that
// assembles itself. Its commands are in internal/app/cli, the service that
// lateral run runs is in internal/app/service.
package main

import (
	"os"
	"time"

	"lateral/internal/app/cli"
)

// wall is the clock of the node that lateral run starts; nil is that of the
// machine. A build with an overlay sets it in an init function.
var wall func() time.Time

func main() { os.Exit(cli.Main(wall)) }
