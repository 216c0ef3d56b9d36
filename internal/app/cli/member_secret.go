// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/inspect"
)

// A service uses a cluster.secret that no line of its files names (see ccf.OnMachine). This file tells
// invite and join who depends on such a secret.

// serverFindsSecret reports whether the server uses a secret that its files and flags do not name.
func (m *localMember) serverFindsSecret() bool {
	server, known := m.server()
	return known && foundSecret(server.Config) != ""
}

// foundSecret returns the secret file that the machine has supplied for a configuration, or "".
func foundSecret(c *ccf.Config) string {
	for _, a := range ccffiles.Endpoints(c) {
		if a.Lateral.SecretFound {
			return a.Lateral.ClusterSecretFile
		}
	}
	return ""
}

// secretSharers returns the other services that are known to use the server's secret file: those in the
// subdirectories of the server's directory, and the running services wherever their files are.
func (m *localMember) secretSharers() (names []string) {
	sets, _ := ccffiles.Sets([]string{filepath.Dir(m.path)}) // without files, there is no such service
	for _, set := range sets {
		c, _ := ccffiles.Properties{}.Load(set.Files...) // a partly readable configuration is enough here
		if !slices.Contains(set.Files, m.path) && foundSecret(c) == absolute(m.secretPath()) {
			names = append(names, set.Service)
		}
	}
	inFile, _ := secret.Owner.Read(m.secretPath()) // no service can use a missing or invalid file
	if len(inFile) == 0 {
		return names
	}
	for _, st := range m.otherServices() {
		// After a rotation, the status no longer shows which secret the service is configured with.
		if (accepts(&st, inFile[0]) || rotationOf(&st) != nil) && !m.hasOwnSecretFile(st.Service) {
			names = append(names, st.Service)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// hasOwnSecretFile reports whether a running service is known to read another secret file than the server's.
func (m *localMember) hasOwnSecretFile(service string) bool {
	running, _ := m.Services(service) // a service that does not answer may share the file
	ctx, cancel := context.WithTimeout(context.Background(), inspect.Timeout)
	defer cancel()
	return slices.ContainsFunc(running, func(c *web.Client) bool {
		defer c.Close()
		plan, err := c.RotationPlan(ctx)
		return err == nil && plan.File != "" && !sameFile(plan.File, m.secretPath())
	})
}

// otherServices returns the status of the running services that have files other than the server's.
func (m *localMember) otherServices() []cache.Status {
	running, _ := web.Discover(m.Dir()) // the caller's own request reports an unusable directory
	return slices.DeleteFunc(inspect.Statuses(inspect.Ask(context.Background(), running)), func(st cache.Status) bool {
		isServers := func(name string) bool { return sameFile(name, m.path) }
		return len(st.Files) == 0 || slices.ContainsFunc(st.Files, isServers) || st.Service == m.status.Service
	})
}

// accepts reports whether a service links with peers that have the secret k.
func accepts(st *cache.Status, k secret.Secret) bool {
	return slices.ContainsFunc(st.Endpoints, func(e cache.EndpointStatus) bool { return slices.Contains(e.Security.Secrets, k.Fingerprint()) })
}

// secretLinksOtherServices reports whether a running service that shares the server's secret file is linked
// with another host, and does not accept the secret fresh.
func (m *localMember) secretLinksOtherServices(fresh secret.Secret) bool {
	sharers := m.secretSharers()
	return slices.ContainsFunc(m.otherServices(), func(st cache.Status) bool {
		isRemote := func(l cache.LinkStatus) bool { return l.To.Host != st.Host }
		hasRemote := func(e cache.EndpointStatus) bool { return slices.ContainsFunc(e.Links, isRemote) }
		return slices.Contains(sharers, st.Service) && !accepts(&st, fresh) && slices.ContainsFunc(st.Endpoints, hasRemote)
	})
}

// checkSecretUnshared returns an error if replacing the server's secret file would disconnect other services
// from their peers.
func (m *localMember) checkSecretUnshared() error {
	names := m.secretSharers()
	if len(names) == 0 {
		return nil
	}
	return &console.Problem{Saw: m.secretPath() + " is also the secret of " + strings.Join(names, ", "),
		Why: "another secret would disconnect those services from their peers",
		Do:  "copy the file into the directory of each of those services, restart them, and repeat this command"}
}
