// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/rotation"
	"lateral/internal/storage/vfs"
)

// SecretStore returns the value of mesh.Config.SecretStore.
func (e *Endpoint) SecretStore() mesh.SecretStore {
	switch {
	case !e.Rotates():
		return ""
	case e.Config.ClusterSecret != "", os.Getenv("KUBERNETES_SERVICE_HOST") != "":
		return mesh.SecretSupplied
	case e.SecretDir == "":
		return mesh.SecretVolatile
	}
	return mesh.SecretOnDisk
}

// OpenRotator sets e.Rotator if the endpoint takes part in rotations. It adds the secrets and the files to c.
func (e *Endpoint) OpenRotator(c rotation.Config) {
	if !e.Rotates() {
		return
	}
	c.Ring, c.Record = e.Auth.Ring, e.Auth.Record
	if path := e.SecretFile(); path != "" {
		write := func(path string, file []byte) error {
			if err := e.Process.FS.MkdirAll(filepath.Dir(path)); err != nil {
				return err
			}
			return vfs.ReplaceFile(e.Process.FS, path, file)
		}
		c.Save = func(file []byte) error { return write(path, file) }

		// The file of the light hosts has one name on each line. It exists only once one has been linked.
		lightsPath := strings.TrimSuffix(path, filepath.Ext(path)) + ".lights"
		lights, _ := vfs.ReadFile(e.Process.FS, lightsPath)
		c.Lights = strings.FieldsFunc(string(lights), func(r rune) bool { return r == '\n' })
		c.SaveLights = func(names []string) error { return write(lightsPath, []byte(strings.Join(names, "\n"))) }
	}
	e.Rotator = rotation.New(e.Mesh, c)
}

// RotationStatus returns the progress of the latest rotation, or nil.
func (e *Endpoint) RotationStatus() *cache.Rotation {
	if e.Rotator == nil {
		return nil
	}
	st := e.Rotator.Status()
	if st != nil {
		st.File = e.SecretFile()
	}
	return st
}

// WithoutDeparted removes the links with the hosts that a rotation has excluded. Such a host may still be linked,
// or be listed in the files, but its problems are no longer the cluster's.
func (e *Endpoint) WithoutDeparted(links []mesh.LinkVitals) []mesh.LinkVitals {
	departed := e.Rotator.Departed()
	return slices.DeleteFunc(links, func(l mesh.LinkVitals) bool { return slices.Contains(departed, rotation.HostOf(l.Peer)) })
}

// UnlinkedPeers returns the peers without a link that discovery, the files or other peers report, and the
// remembered ones, whose names have the form host/service.endpoint. A rotation that did not wait for one of
// them would lock it out. withJava says that an address without a name may be a Java node's.
func (e *Endpoint) UnlinkedPeers(remembered []string, withJava bool) (hosts []rotation.Host) {
	links := e.Mesh.MemberList().Links()
	add := func(name string) {
		// A restarted service is also remembered under its earlier process or address.
		isLinked := slices.ContainsFunc(links, func(l *mesh.Link) bool { return l.Party().Host+"/"+l.Party().Service == name })
		if !isLinked && name != e.serviceName() {
			hosts = append(hosts, rotation.Host{Name: name})
		}
	}
	for _, s := range e.Mesh.Silent() {
		remembered = append(remembered, s.Name)
	}
	for _, name := range remembered {
		if endpoint := strings.LastIndex(name, "."); endpoint > 0 {
			add(name[:endpoint])
		}
	}
	for _, m := range e.Mesh.Status().Members {
		switch {
		case !m.Receive && !e.Config.Receive: // neither node listens, so the two never link
		case m.Host != "":
			add(m.Host + "/" + m.Service)
		case m.Addr != "" && !withJava:
			add(m.Addr)
		}
	}
	return hosts
}

func (e *Endpoint) serviceName() string { return e.Process.Host + "/" + e.Process.Service }

// AddToPlan adds the endpoint's secrets, peers and risks to a plan. begins says that the rotation would begin here.
func (e *Endpoint) AddToPlan(plan *cache.RotationPlan, begins bool) {
	c := e.Config
	if c.Standalone || c.ListenOnly {
		return
	}
	if c.CertFile != "" {
		plan.Risks = append(plan.Risks, cache.AwaitedHost{Name: e.serviceName(), Why: "it admits hosts by certificates of your own"})
	}
	if e.Auth.Ring == nil {
		return
	}
	for _, s := range slices.Concat(e.Auth.Ring.Configured(), e.Auth.Ring.Secrets()) {
		plan.Secrets = append(plan.Secrets, s.Fingerprint())
	}
	if e.Rotator == nil {
		plan.Risks = append(plan.Risks, cache.AwaitedHost{Name: e.serviceName(), Why: rotation.WhyOpen})
		return
	}
	plan.Peers, plan.Risks = append(plan.Peers, e.Rotator.Peers()...), append(plan.Risks, e.Rotator.Risks()...)
	plan.Dismissed = append(plan.Dismissed, e.Rotator.Dismissed()...)
	if !begins {
		return
	}
	plan.Endpoint = e.Name
	// A file with another name may also serve clusters that this node does not know of.
	if c.SecretFound || filepath.Base(c.ClusterSecretFile) == ccf.SecretFileName {
		plan.File, _ = filepath.Abs(c.ClusterSecretFile) // "" if the working directory is gone
	}
}
