// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"slices"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/secret"
)

// lightHosts remembers the light hosts that have the current secret. They are in no list of hosts, so a
// rotation does not wait for them, and locks out those that are stopped.
type lightHosts struct {
	names atomic.Pointer[[]string] // newest first; only the run goroutine replaces the list
	since secret.Secret            // the result of the latest rotation that noteLights has seen
	begun bool                     // since has been set
}

const maxLights = 1024

// noteLights adds the linked light hosts to the remembered ones. When a rotation has ended, it drops those
// that did not get the new secret.
func (r *Rotator) noteLights() {
	own, known := r.record(), *r.lights.names.Load()
	names := known
	if own.phase == ended && r.lights.begun && r.lights.since != own.newSecret {
		holders := r.holdersOf(own.newSecret)
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.Contains(holders, name) })
	}
	if own.phase == ended {
		r.lights.since = own.newSecret
	}
	r.lights.begun = true
	for _, l := range r.links(&own.state) {
		if l.IsLight() && !slices.Contains(names, nameOf(l)) {
			names = append([]string{nameOf(l)}, names[:min(len(names), maxLights-1)]...)
		}
	}
	if slices.Equal(names, known) {
		return
	}
	r.lights.names.Store(&names)
	if r.config.SaveLights == nil {
		return
	}
	if err := r.config.SaveLights(names); err != nil {
		r.mesh.Config().Logger.Warn("the names of the light hosts cannot be stored", "error", err)
	}
}

// Peers returns the names of all peers that this endpoint knows, including stopped and removed ones.
func (r *Rotator) Peers() []string {
	names := slices.Concat(*r.lights.names.Load(), r.record().departed)
	hosts, _ := r.config.Others()
	for _, h := range hosts {
		names = append(names, h.Name)
	}
	for _, l := range r.mesh.MemberList().Links() {
		names = append(names, nameOf(l))
	}
	return names
}

// Risks returns the nodes that cannot take part in a rotation, or that need an operator's help afterwards.
func (r *Rotator) Risks() (list []cache.AwaitedHost) {
	add := func(name, why string) {
		if why != "" {
			list = append(list, cache.AwaitedHost{Name: name, Why: why})
		}
	}
	own := r.record()
	links := r.links(&own.state)
	add(r.ownName(), storeRisk(r.mesh.Config().SecretStore))
	for _, l := range links {
		add(nameOf(l), whyUnable(l, &state{phase: offered, machineWide: true}))
		add(nameOf(l), storeRisk(l.SecretStore()))
	}
	for _, name := range *r.lights.names.Load() {
		if !own.excludes(name) && !slices.ContainsFunc(links, func(l *mesh.Link) bool { return nameOf(l) == name }) {
			add(name, "it is a light host that is not running")
		}
	}
	return list
}

func storeRisk(store mesh.SecretStore) string {
	switch store {
	case mesh.SecretSupplied:
		return "its secret comes from a stored invitation, a variable or a Kubernetes Secret"
	case mesh.SecretVolatile:
		return "it has no state directory for the new secret"
	}
	return ""
}
