// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/rotation"
	"lateral/internal/cluster/secret"
	"lateral/internal/db/replication"
	"lateral/internal/storage/vfs"
)

func (e *endpoint) registerRotation() {
	if !e.Net.Rotates() {
		return
	}
	c := rotation.Config{Ring: e.Net.Auth.Ring, Record: e.Net.Auth.Record, Others: e.otherHosts}
	if path := e.Net.SecretFile(); path != "" {
		c.Save = func(file []byte) error {
			if err := e.n.local.FS.MkdirAll(filepath.Dir(path)); err != nil {
				return err
			}
			return vfs.ReplaceFile(e.n.local.FS, path, file)
		}
	}
	e.rotator = rotation.New(e.mesh, c)
}

// otherHosts returns the other hosts that must receive a new secret, including connected light
// hosts. leads reports whether this host is the active primary.
func (e *endpoint) otherHosts() (hosts []rotation.Host, leads bool) {
	if e.replicator == nil || !e.replicator.HasView() {
		return nil, false
	}
	leads, self := e.replicator.IsActivePrimary() && e.replicator.Reads.HasLease(), e.replicator.Self()
	for _, h := range slices.Concat(e.replicator.View().Hosts, e.replicator.Grants.LinkedLights()) {
		if h.ID != self {
			hosts = append(hosts, rotation.Host{Name: h.Name, Process: h.Process})
		}
	}
	return hosts, leads
}

func (e *endpoint) rotationStatus() *cache.Rotation {
	if e.rotator == nil {
		return nil
	}
	st := e.rotator.Status()
	if st != nil {
		st.File = e.Net.SecretFile()
	}
	return st
}

// Rotate starts replacing the cluster's secret, unless a rotation is already in progress. Status
// shows the progress.
func (n *Node) Rotate(ctx context.Context) error {
	e := n.orderedEndpoint()
	isListed := func(h replication.HostState) bool { return h.Self && h.Listed }
	switch {
	case e == nil:
		return errors.New("this host has no list of hosts, so it cannot tell when all hosts have the new secret; use lateral keygen")
	case e.Net.Auth.Ring == nil:
		return errors.New("this host has no secret")
	case !e.Net.Rotates():
		return errors.New("this host is standalone, or allows unauthenticated peers")
	case !slices.ContainsFunc(e.hosts.All(), isListed):
		return errors.New("this host is not in the list of hosts")
	}
	return e.rotator.Begin(ctx)
}

// Secrets returns the secrets that the databases' endpoint accepts. If it has none, it uses the
// first endpoint that does. The secret to use in invitations comes first.
func (n *Node) Secrets() []secret.Secret {
	for _, e := range append([]*endpoint{n.orderedEndpoint()}, n.endpoints...) {
		switch {
		case e == nil, e.Net.Auth.Ring == nil:
		case e.rotator != nil:
			return e.rotator.ForInvitations()
		default:
			return e.Net.Auth.Ring.Secrets()
		}
	}
	return nil
}
