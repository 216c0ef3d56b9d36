// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"path/filepath"

	"lateral/internal/app/node"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/rotation"
	"lateral/internal/cluster/secret"
	"lateral/internal/storage/vfs"
)

// secrets implements web.Secrets.
type secrets struct{ service *service }

func (v secrets) Rotate(ctx context.Context, excluded []string) error {
	return node.OfNode(v.service.node).Rotate(ctx, excluded...)
}

func (v secrets) Plan() cache.RotationPlan { return node.OfNode(v.service.node).RotationPlan() }

func (v secrets) Secret() (s web.Secret) {
	valid := node.OfNode(v.service.node).Secrets()
	for _, k := range valid {
		s.Valid = append(s.Valid, k.Text())
	}
	if invited, err := invitation.Read(v.service.options.Join); err == nil && len(valid) > 0 { // Read fails if --join is not set
		invited.Secret = valid[0]
		s.Invitation = invited.Text()
	}
	return s
}

// packagedStateDirs contains the state directories of the services that the packaged systemd units
// run.
const packagedStateDirs = "/var/lib/lateral"

// RotatedSecrets returns the current secrets of an endpoint whose service is not running, with the
// secret for invitations first. It looks for rotation records in two state directories: the one
// that the options select, and the packaged service's. A record applies only to the configured
// secrets that it has replaced, so a record from another cluster has no effect. The rotations of the
// machine's other services count too, because the service follows them when it starts.
func (o *Options) RotatedSecrets(endpoint string, configured []secret.Secret) []secret.Secret {
	name := cmp.Or(o.Service, DefaultName)
	own, _ := o.dirForData() // "" without a home directory, in which case there is no record
	for _, dir := range []string{own, filepath.Join(packagedStateDirs, name)} {
		record, err := endpoints.ReadRotation(vfs.OS{}, endpoints.SecretFile(dir, name, endpoint))
		// Ignore an unreadable record. It belongs to another user, or the service reports it at
		// startup.
		if err == nil {
			configured = record.ForInvitations(configured)
		}
	}
	return rotation.FollowMachine(configured, o.machineFor("", own).recordsFor(secret.Owner))
}
