// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"

	"lateral/internal/redis/setting"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/profile"
)

// backupSnapshot returns a snapshot that includes the cluster's settings and users. It contains all
// password hashes, so it is only for the service's own files and for trusted clients.
func (s *Server) backupSnapshot(ctx context.Context) (*backup.Snapshot, error) {
	if err := s.checkOwnsKeys(); err != nil {
		return nil, err
	}
	snapshot, err := s.Snapshot(ctx)
	if err == nil {
		snapshot.Aux = s.profile().Fields()
	}
	return snapshot, err
}

// profile returns the cluster settings and users in force. It includes values that come from flags
// and defaults, because the machine that restores the backup may have different ones.
func (s *Server) profile() profile.Profile {
	p := profile.New()
	for name, inForce := range s.describeSettings() {
		if isInProfile(name) {
			p.Settings[name] = inForce.Value
		}
	}
	for name, u := range s.users.all() {
		p.Users[name] = u.Rules()
	}
	return p
}

// isInProfile reports whether backups include a setting. They omit per-host settings, and
// requirepass, which is stored with the default user.
func isInProfile(name string) bool {
	row := setting.Lookup(name)
	return row != nil && row.Scope == setting.Cluster && row != setting.RequirePass
}

// checkProfileSetting returns the error with which a setting from a backup would be refused. An
// import uses it to check settings before loading any keys.
func (s *Server) checkProfileSetting(name, value string) error {
	if !isInProfile(name) {
		return errors.New("it is not a cluster setting")
	}
	_, err := s.parseAssignment(name, value)
	return err
}
