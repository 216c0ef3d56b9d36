// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"errors"
	"net/netip"
	"slices"

	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/secret"
)

// removedPeers returns the linked hosts that have been removed from the list of hosts. Their other
// services must not get the new secret either. A name that a remaining host has too is left out.
func (r *Rotator) removedPeers() (names []string) {
	hosts, _ := r.config.Others()
	for _, l := range r.mesh.MemberList().Links() {
		name := l.Party().Host
		isShared := name == r.mesh.Config().Host || slices.ContainsFunc(hosts, func(h Host) bool { return HostOf(h.Name) == name })
		if !l.Permits(frameSecret) && !isShared {
			names = append(names, name)
		}
	}
	return names
}

// Dismissed returns the names of the hosts that a takeover has removed, and that may still return. No rotation
// begins or advances while there are any; see the package comment.
func (r *Rotator) Dismissed() (names []string) {
	hosts, _ := r.config.Others()
	for _, h := range hosts {
		if h.Dismissed {
			names = append(names, h.Name)
		}
	}
	return names
}

// hasDeparted reports whether an unlinked peer belongs to a host that a rotation has excluded. A host
// in the list of hosts has been admitted again.
func (r *Record) hasDeparted(h Host) bool {
	return h.Process == 0 && slices.Contains(r.departed, HostOf(h.Name))
}

// Departed returns the names and addresses of the hosts that rotations have excluded, and that have not been
// invited again. It leaves out this host, which learns of its own earlier exclusion when it returns. A nil
// Rotator returns nil.
func (r *Rotator) Departed() []string {
	if r == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.record().departed), func(name string) bool { return name == r.mesh.Config().Host })
}

// HasLockedOut reports whether a rotation explains why a peer has failed to authenticate: the peer uses a
// secret that has been replaced, or has the address of an excluded host.
func (r *Rotator) HasLockedOut(addr netip.Addr, why error) bool {
	other, hasOtherSecret := errors.AsType[*secret.Other](why)
	return r != nil && (hasOtherSecret && slices.Contains(r.record().covered, other.Fingerprint) || slices.Contains(r.Departed(), addr.Unmap().String()))
}

// forgetDeparted makes the node stop expecting the hosts that a finished rotation has locked out. Once is
// not enough, because their links close a little later, and other peers may still report them.
func (r *Rotator) forgetDeparted() {
	own := r.record()
	if own.phase != ended || len(own.departed) == 0 {
		return
	}
	// A host that reports the new secret has been invited again.
	remaining := slices.Clone(own.departed)
	for _, l := range r.links(&own.state) {
		if r.stateOf(l).report().newSecret == own.newSecret {
			remaining = slices.DeleteFunc(remaining, func(name string) bool { return isOn(l, name) })
		}
	}
	if len(remaining) < len(own.departed) {
		own.departed = remaining
		r.noteFailure(r.store(own))
	}
	hosts, _ := r.config.Others()
	for _, h := range hosts {
		if own.hasDeparted(h) {
			r.config.Forget(HostOf(h.Name))
		}
	}
}

// isOn reports whether a link's peer runs on the host with the given name or IP address.
func isOn(l *mesh.Link, host string) bool {
	return host == l.Party().Host || host == HostOf(l.RemoteAddr().String())
}
