// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"os"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/ops/inspect"
)

type startCmd struct{}

func (*startCmd) Help() string {
	return `Starts lateral.service, and enables it for every boot. If the server cannot start,
for example because Redis uses its port, the unit is left stopped and is not enabled.
The package, lateral invite and lateral join start the server in the same way.
Without the package, use lateral run.

Examples:

  lateral start`
}

func (*startCmd) Run(ctx context.Context, s *console.Streams) error {
	m := &localMember{Locator: inspect.Locator{RuntimeDir: web.SystemDir}, packaged: packageInstalled()}
	switch {
	case !m.underSystemd():
		return &console.Problem{Saw: "this host has no lateral.service that systemd could start", Do: "lateral run starts a server in the foreground"}
	case os.Geteuid() != 0:
		return &console.Problem{Saw: "only root can start lateral.service", Do: "run the command with sudo"}
	}
	if files := ccffiles.In(ccffiles.SystemDir()); len(files) > 0 {
		m.path = files[0]
	}
	m.findNode(ctx)
	var err error
	// A server that is running already only needs to be enabled.
	if m.node == nil {
		_, err = m.apply(ctx, s, func() error { return nil })
	} else {
		err = systemctl(ctx, packagedUnit, "enable")
	}
	if err == nil {
		s.Out.Printf("The server is running, and will start at every boot.\n")
	}
	return err
}
