// SPDX-License-Identifier: Apache-2.0

package service

import (
	"context"
	"net"
	"path/filepath"

	"lateral/cache"
	"lateral/internal/inspect"
	"lateral/internal/node"
	"lateral/internal/resp"
	"lateral/internal/resp/backup"
)

// listenForCommands opens the socket by which lateral backup and lateral import reach the databases. Like the
// service's other socket it is private, and needs no password. It returns none if that fails.
func (v *service) listenForCommands() []net.Listener {
	path, err := filepath.Abs(inspect.RESPSocket(v.options.RuntimeDir, v.options.Service))
	var ln net.Listener
	if err == nil {
		ln, err = resp.Listen(path)
	}
	if err != nil {
		v.log.Warn("lateral backup and lateral import cannot reach this service", "error", err)
		return nil
	}
	return []net.Listener{resp.Trusted(ln)}
}

// saveDir returns the directory of dump.rdb, or "". Each service has its own, since those of a host share a
// state directory.
func (v *service) saveDir() string {
	dir, err := v.options.dirForData()
	if err == nil {
		dir, err = filepath.Abs(filepath.Join(dir, v.options.Service+".dump"))
	}
	if err != nil {
		return ""
	}
	return dir
}

func (v *service) openedRegion(name string) *node.Region {
	s, _ := v.node.Store(name) // the listener has opened it
	return node.OfStore(s)
}

func (v *service) regionImage(ctx context.Context, name string) (backup.Image, string, error) {
	return v.openedRegion(name).NewImage(ctx)
}

func (v *service) regionStatus(name string) cache.RegionStatus { return v.openedRegion(name).Status() }
