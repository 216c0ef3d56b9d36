// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"

	"lateral/cache"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/ops/inspect"
)

type runCmd struct {
	service.Options
	inspect.Locator
	ImageDefaults bool `help:"The command of the container image: with files in /etc/lateral, the same as --service web --config /etc/lateral."`
}

func (*runCmd) Help() string {
	return `Without flags it is a Redis server at 127.0.0.1:6379, which keeps its data on disk
and joins no other host; lateral invite adds one. With both --service and a
cache.ccf in --config, it serves Redis clients and keeps data only if asked to.

On SIGTERM or SIGINT the service delivers the answers under way, hands over what
only it holds, and exits with status 0; it stays a member. It waits as long as a
peer makes progress; if the hand-over does not finish, or with Persist the last
changes cannot be written, the exit status is 1. A second signal stops it at once.
SIGHUP reloads the files and logs each changed key and whether it needs a restart.

Under systemd it supports Type=notify and notify-reload, socket activation,
WatchdogSec= and journal priorities (journalctl -p warning). If the unit has a
store of descriptors, SIGINT leaves the Redis clients there for the next process.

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
