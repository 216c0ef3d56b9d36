// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"path/filepath"

	"lateral/internal/app/node"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/invitation"
	"lateral/internal/storage/vfs"
	"lateral/secret"
	"lateral/web"
)

// secrets is web.Secrets.
type secrets struct{ service *service }

func (v secrets) Rotate(ctx context.Context) error { return node.OfNode(v.service.node).Rotate(ctx) }

func (v secrets) Secret() (s web.Secret) {
	valid := node.OfNode(v.service.node).Secrets()
	for _, k := range valid {
		s.Valid = append(s.Valid, k.Text())
	}
	if invited, err := invitation.Read(v.service.options.Join); err == nil && len(valid) > 0 { // it fails without --join
		invited.Secret = valid[0]
		s.Invitation = invited.Text()
	}
	return s
}

// packagedStateDirs has the state directory of each service that the package's units run.
const packagedStateDirs = "/var/lib/lateral"

// RotatedSecrets returns the secrets of an endpoint whose service does not run, the one for invitations first. It
// looks in the state directory of the options and in that of the package. A record there applies only to the
// configured secrets that it has replaced, so that of another cluster changes nothing.
func (o *Options) RotatedSecrets(endpoint string, configured []secret.Secret) []secret.Secret {
	name := cmp.Or(o.Service, DefaultName)
	own, _ := o.dirForData() // "" for a user without a home, who has no such file
	for _, dir := range []string{own, filepath.Join(packagedStateDirs, name)} {
		record, err := endpoints.ReadRotation(vfs.OS{}, endpoints.SecretFile(dir, name, endpoint))
		if err == nil { // else it is another user's, or the start reports it
			configured = record.ForInvitations(configured)
		}
	}
	return configured
}
