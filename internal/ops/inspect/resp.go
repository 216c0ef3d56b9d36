// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"

	"lateral/internal/app/console"
	"lateral/internal/app/web"
)

// RESPSocket returns the path of the Unix socket on which a service with Redis databases accepts
// Redis commands from its own host.
func RESPSocket(dir, service string) string { return filepath.Join(dir, service+".resp") }

// DialRESP opens a Redis protocol connection to the service given with --service, or else to the
// only service that has Redis databases.
func (o *Selector) DialRESP(ctx context.Context) (net.Conn, error) {
	running, err := o.Services(o.Service)
	if err != nil {
		return nil, err
	}
	serving := slices.DeleteFunc(slices.Clone(running), func(c *web.Client) bool {
		_, err := os.Stat(RESPSocket(o.Dir(), c.Service))
		return errors.Is(err, fs.ErrNotExist)
	})
	if len(serving) == 0 {
		return nil, &console.Problem{Saw: "no Redis databases are served by " + Names(running),
			Why: "an RDB file holds Redis databases, which a service has only with --resp", Do: "start the service with --resp, or restart it after an upgrade"}
	}
	if len(serving) > 1 {
		return nil, &console.Problem{Saw: "several services have Redis databases: " + Names(serving), Do: "choose one with --service"}
	}
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "unix", RESPSocket(o.Dir(), serving[0].Service))
	if err != nil {
		return nil, fmt.Errorf("service %s: %w", serving[0].Service, err)
	}
	return conn, nil
}
