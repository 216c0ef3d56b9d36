// SPDX-License-Identifier: Apache-2.0

package service

import (
	"net"
	"path/filepath"

	"lateral/internal/app/web"
	"lateral/internal/cluster/netconn"
	"lateral/internal/ops/inspect"
	"lateral/internal/redis/resp"
)

// listenForCommands opens the Unix socket through which lateral backup and lateral import reach the
// databases. Like the service's HTTP socket, it is private and needs no password. On failure it
// logs a warning and returns no listener.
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
	standby := netconn.Standby(path, func() (net.Listener, error) {
		// Another user may have created the directory since it was deleted.
		if err := web.CheckRuntimeDir(filepath.Dir(path)); err != nil {
			return nil, err
		}
		return resp.Listen(path)
	})
	return []net.Listener{resp.Trusted(ln), resp.Trusted(standby)}
}

// saveDir returns the directory for dump.rdb, or "" if there is none. Each service has its own,
// because the services of a host share one state directory.
func (o *Options) saveDir() string {
	dir, err := o.dirForData()
	if err == nil {
		dir, err = filepath.Abs(filepath.Join(dir, o.Service+".dump"))
	}
	if err != nil {
		return ""
	}
	return dir
}

// backupDir returns the configured backup directory, or "". The path is absolute, because lateral
// restore opens the files from another working directory.
func (v *service) backupDir() (string, error) {
	dir := v.options.BackupDir()
	if dir == "" {
		return "", nil
	}
	return filepath.Abs(dir)
}
