// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"

	"lateral/internal/redis/setting"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/profile"
)

// backupSnapshot is Snapshot with the cluster's settings and users. It has the hashes of all passwords, so it is for
// the service's own files and for trusted clients only.
func (s *Server) backupSnapshot(ctx context.Context) (*backup.Snapshot, error) {
	snapshot, err := s.Snapshot(ctx)
	if err == nil {
		snapshot.Aux = s.profile().Fields()
	}
	return snapshot, err
}

// profile has the values in force, also those of flags and defaults, because new machines may have neither.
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

// isInProfile leaves out what belongs to one host, and requirepass, which is a part of the user default.
func isInProfile(name string) bool {
	row := setting.Lookup(name)
	return row != nil && row.Scope == setting.Cluster && row != setting.RequirePass
}

// checkProfileSetting lets an import find out that a setting would be refused, before it loads the keys.
func (s *Server) checkProfileSetting(name, value string) error {
	if !isInProfile(name) {
		return errors.New("it is no setting of the cluster")
	}
	_, err := s.parseAssignment(name, value)
	return err
}
