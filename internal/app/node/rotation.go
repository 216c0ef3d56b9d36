// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"lateral/cache"
	"lateral/internal/cluster/rotation"
	"lateral/internal/db/order"
	"lateral/internal/storage/vfs"
	"lateral/secret"
)

// SecretFile returns the file in which an endpoint keeps a rotated secret. It stands beside the data directory,
// because a host that sets its data aside must still link with its cluster.
func SecretFile(stateDir, service, endpoint string) string {
	return filepath.Join(stateDir, fileName(service)+"."+fileName(endpoint)+".secret")
}

// ReadRotation returns the zero Record if there is no such file.
func ReadRotation(fsys vfs.FS, path string) (record rotation.Record, err error) {
	text, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return record, nil
	}
	if err == nil {
		record, err = rotation.DecodeRecord(text)
	}
	if err != nil {
		return record, fmt.Errorf("%s: %w; without this file the host needs a new invitation", path, err)
	}
	return record, nil
}

// secretFile is "" without a state directory.
func (e *endpoint) secretFile() string {
	if e.n.stateDir == "" {
		return ""
	}
	return SecretFile(e.n.stateDir, e.n.service, e.name)
}

// applyRotation puts a rotated secret in the place of the configured one.
func (s *authenticator) applyRotation() (err error) {
	if path := s.e.secretFile(); s.ring != nil && path != "" {
		s.record, err = ReadRotation(s.e.n.fs, path)
		s.ring.Override(s.record.Resolve)
	}
	return err
}

// rotates is false while a link may be plain, since the secret would cross it.
func (e *endpoint) rotates() bool {
	return e.auth.ring != nil && !e.auth.optional() && !e.c.ListenOnly && !e.c.Standalone
}

func (e *endpoint) registerRotation() {
	if !e.rotates() {
		return
	}
	c := rotation.Config{Ring: e.auth.ring, Record: e.auth.record, Others: e.otherHosts}
	if path := e.secretFile(); path != "" {
		c.Save = func(file []byte) error {
			if err := e.n.fs.MkdirAll(filepath.Dir(path)); err != nil {
				return err
			}
			return vfs.ReplaceFile(e.n.fs, path, file)
		}
	}
	e.rotator = rotation.New(e.mesh, c)
}

func (e *endpoint) otherHosts() (hosts []rotation.Host, leads bool) {
	if e.order == nil || !e.order.HasViews() {
		return nil, false
	}
	leads, self := e.order.Acts() && e.order.Reads.Current(), e.order.Self()
	for _, h := range slices.Concat(e.order.View().Hosts, e.order.Grants.LinkedLights()) {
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
		st.File = e.secretFile()
	}
	return st
}

// Rotate begins to replace the secret of the hosts, unless that is under way. Status shows how far it has come.
func (n *Node) Rotate(ctx context.Context) error {
	e := n.orderedEndpoint()
	isListed := func(h order.HostState) bool { return h.Self && h.Listed }
	switch {
	case e == nil:
		return errors.New("this host has no list of hosts, so nothing says when all have the new secret; use lateral keygen")
	case e.auth.ring == nil:
		return errors.New("this host has no secret")
	case !e.rotates():
		return errors.New("this host is standalone, or allows unauthenticated peers")
	case !slices.ContainsFunc(e.hosts(), isListed):
		return errors.New("this host is not in the list of hosts")
	}
	return e.rotator.Begin(ctx)
}

// Secrets returns those that the databases' endpoint accepts, or else the first endpoint. The one for invitations comes first.
func (n *Node) Secrets() []secret.Secret {
	for _, e := range append([]*endpoint{n.orderedEndpoint()}, n.endpoints...) {
		switch {
		case e == nil, e.auth.ring == nil:
		case e.rotator != nil:
			return e.rotator.ForInvitations()
		default:
			return e.auth.ring.Secrets()
		}
	}
	return nil
}
