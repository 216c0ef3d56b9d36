// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"

	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/base/cache"
	"lateral/internal/ops/inspect"
)

type runCmd struct {
	service.Options
	inspect.Locator
	ImageDefaults bool `help:"Default of the container image: if /etc/lateral has files, the same as --service web --config /etc/lateral."`
}

func (*runCmd) Help() string {
	return `Without flags, this runs a standalone Redis server at 127.0.0.1:6379, which keeps its
data on disk. Use lateral invite to add a host. With both --service and a cache.ccf in
--config, the service opens a Redis port only if you configure one.

On SIGTERM or SIGINT, the service sends its pending replies, hands over the data that
no other host has, and exits with status 0. The host remains a member of the cluster.
The service waits for as long as a peer makes progress. The exit status is 1 if the
hand-over does not finish or, with Persist, the last changes cannot be written.
A second signal stops the service immediately.

SIGHUP reloads the files, and logs each changed key and whether it needs a restart.

Under systemd it supports Type=notify and notify-reload, socket activation,
WatchdogSec= and journal priorities (journalctl -p warning). If the unit has a
file descriptor store, SIGINT passes the Redis connections to the next process.

Examples:

  lateral run
  lateral run --port 6380 --maxmemory 256mb --dir /srv/lateral
  lateral run /etc/redis/redis.conf
  lateral run --service groupware --config ccf/stock/groupware
  lateral run --beside /opt/open-xchange/etc/groupware
  lateral run --service web --config cache.ccf --port 6379`
}

func (c *runCmd) Run(ctx context.Context, s *console.Streams) error {
	c.Options.RuntimeDir, c.OwnRuntimeDir = c.Dir(), c.IsExplicit()
	if c.ImageDefaults {
		c.applyImageDefaults(s.Err)
	}
	err := service.Run(ctx, &c.Options, s.Err)
	// The service has already printed a Reported error, so only the exit status remains to be set.
	if r := (service.Reported{}); !errors.As(err, &r) {
		return err
	}
	if errors.Is(err, cache.ErrNotReplicated) || errors.Is(err, cache.ErrNotPersisted) {
		return console.No
	}
	return console.ExitStatus(2)
}
