// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/app/web"
	"lateral/internal/ops/inspect"
)

type loglevelCmd struct {
	Level   string `arg:"" optional:"" help:"debug, info, warn or error."`
	Service string `placeholder:"NAME" help:"Only this service; by default all services on this host."`
	JSON    bool   `name:"json" help:"Print JSON."`
	inspect.Locator
}

func (*loglevelCmd) Help() string {
	return `The change lasts until the service stops or reloads (SIGHUP), which restores the
level of --log-level.

Examples:

  lateral loglevel
  lateral loglevel debug
  lateral loglevel warn --service groupware`
}

// A serviceLogLevel is the log level of one service, as printed by --json.
type serviceLogLevel struct {
	Service string `json:"service"`
	web.LogLevel
}

func (c *loglevelCmd) Run(ctx context.Context, s *console.Streams) error {
	if c.Level != "" {
		if _, err := service.ParseLevel("log level", c.Level); err != nil {
			return err
		}
	}
	cs, err := c.Services(c.Service)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, inspect.Timeout)
	defer cancel()
	list := []serviceLogLevel{}
	for _, client := range cs {
		defer client.Close()
		x := serviceLogLevel{Service: client.Service}
		if c.Level == "" {
			x.LogLevel, err = client.LogLevel(ctx)
		} else {
			x.LogLevel, err = client.SetLogLevel(ctx, c.Level)
		}
		if err != nil {
			return err
		}
		list = append(list, x)
	}
	if c.JSON {
		return s.Out.JSON(list)
	}
	t := &console.Table{}
	for _, x := range list {
		if x.Was != "" && x.Was != x.Level {
			t.Add(x.Service, x.Level, "was "+x.Was)
		} else {
			t.Add(x.Service, x.Level, " ")
		}
	}
	s.Out.Table("", t)
	return nil
}
