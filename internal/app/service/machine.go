// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/endpoints"
	"lateral/internal/cluster/rotation"
	"lateral/internal/cluster/secret"
	"lateral/internal/storage/vfs"
)

// A machine implements rotation.Machine for one endpoint. The services of a machine find each other in
// the runtime directory.
type machine struct {
	service, endpoint string
	runtimeDir        string
	stateDir          string // the node's state directory; "" if it has none
	secretDir         string // see Options.dirForSecret
}

func (o *Options) machineFor(endpoint, stateDir string) machine {
	return machine{cmp.Or(o.Service, DefaultName), endpoint, o.RuntimeDir, stateDir, o.dirForSecret()}
}

func (m machine) SecretDir() string { return m.secretDir }

func (m machine) ownFile(dir string) string { return endpoints.SecretFile(dir, m.service, m.endpoint) }

func (m machine) Publish(file []byte) error {
	// If the runtime directory is also the state directory, the stored record is the published one.
	if sameDir(m.runtimeDir, cmp.Or(m.stateDir, m.secretDir)) {
		return nil
	}
	if file != nil {
		return vfs.ReplaceFile(vfs.OS{}, m.ownFile(m.runtimeDir), file)
	}
	if err := os.Remove(m.ownFile(m.runtimeDir)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func sameDir(a, b string) bool {
	first, err := os.Stat(a)
	second, err2 := os.Stat(b)
	return err == nil && err2 == nil && os.SameFile(first, second)
}

// Records also reads the default state directories, because the runtime directory is empty after a reboot.
func (m machine) Records() []rotation.Record { return m.recordsFor(secret.Me()) }

// recordsFor returns the Records whose files the given user may trust.
func (m machine) recordsFor(reader secret.User) (records []rotation.Record) {
	dirs := slices.Compact([]string{m.runtimeDir, m.stateDir, m.secretDir})
	packaged, _ := os.ReadDir(packagedStateDirs) // it exists only with the package
	for _, entry := range packaged {
		dirs = append(dirs, filepath.Join(packagedStateDirs, entry.Name()))
	}
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir) // another user's directory has nothing for this service
		for _, entry := range entries {
			path := filepath.Join(dir, entry.Name())
			if !strings.HasSuffix(path, ".secret") || path == m.ownFile(dir) {
				continue
			}
			// Trust only a file that this user or root has written.
			if info, err := entry.Info(); err != nil || !info.Mode().IsRegular() || reader.CheckPrivate(path, info) != nil {
				continue
			}
			// The service that owns a damaged record reports it.
			if record, err := endpoints.ReadRotation(vfs.OS{}, path); err == nil {
				records = append(records, record)
			}
		}
	}
	return records
}

// neighbourTimeout is how long a service of this machine may take to report its status.
const neighbourTimeout = 5 * time.Second

func (m machine) Neighbours(ctx context.Context) (list []rotation.Neighbour) {
	running, err := web.Discover(m.runtimeDir)
	if err != nil {
		list = append(list, rotation.Neighbour{Service: "*", Silent: true})
	}
	for _, client := range running {
		askCtx, cancel := context.WithTimeout(ctx, neighbourTimeout)
		st, err := client.Status(askCtx)
		cancel()
		client.Close()
		if err != nil {
			list = append(list, rotation.Neighbour{Service: client.Service, Silent: true})
			continue
		}
		for _, e := range st.Endpoints {
			if admitsPeers(&e) && (client.Service != m.service || e.Endpoint != m.endpoint) {
				list = append(list, rotation.Neighbour{Host: st.Host, Service: client.Service, Secrets: e.Security.Secrets, Unable: whyUnable(&e.Security)})
			}
		}
	}
	return list
}

// admitsPeers reports whether an endpoint links with Lateral nodes. A standalone or listen-only endpoint does
// not, even if it has loaded the machine's secret.
func admitsPeers(e *cache.EndpointStatus) bool {
	isMeshLink := func(l cache.LinkStatus) bool { return l.Protocol == "mesh" }
	isObserver := len(e.Members) > 0 && e.Members[0].Role == "observer"
	return e.Security.Rotates || e.Listen != "" && !isObserver || slices.ContainsFunc(e.Links, isMeshLink)
}

func whyUnable(s *cache.Security) string {
	switch {
	case s.Rotates:
		return ""
	case s.Optional:
		return rotation.WhyOpen
	}
	return rotation.WhyTooOld
}
