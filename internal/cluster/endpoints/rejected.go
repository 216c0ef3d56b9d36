// SPDX-License-Identifier: Apache-2.0

package endpoints

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/cluster/mesh"
	"lateral/secret"
)

const (
	// rejectedHold bounds how long a node that starts beside rejected members is not ready. Any
	// host can pose as one, so it must not keep a node from serving for good.
	rejectedHold = 30 * time.Second
	// Members answer a starting node at once. Their rejection holds the node back if it comes within
	// answerTime, or within lateAnswerTime before the node was first reported ready.
	answerTime     = time.Second
	lateAnswerTime = 3 * time.Second
	// maxRejected bounds the addresses that are remembered.
	maxRejected = 64
)

// rejections are the members of this cluster's name with which no link is possible, because the
// two sides do not have the same secret or certificates. The zero value is ready.
type rejections struct {
	mu      sync.Mutex // guards what follows
	byAddr  map[netip.Addr]rejection
	atStart bool // one was met before the node could serve
	started bool // the start is over, and no rejection holds the node back any more
}

type rejection struct {
	cache.Stranger
	advice string
}

// Reject notes a member that this endpoint rejects or that rejects it. With a nil reason the
// member has left.
func (e *Endpoint) Reject(addr netip.Addr, why error) {
	r := &e.Rejections
	r.mu.Lock()
	defer r.mu.Unlock()
	addr = addr.Unmap()
	if why == nil {
		delete(r.byAddr, addr)
		return
	}
	if r.byAddr == nil || len(r.byAddr) >= maxRejected {
		r.byAddr = map[netip.Addr]rejection{} // those that remain are heard again
	}
	r.byAddr[addr] = rejection{cache.Stranger{Addr: addr.String(), Why: why.Error(), Last: time.Now()}, adviceFor(why)}
	if !r.started && time.Since(e.Process.Started) < lateAnswerTime {
		r.atStart = true
	}
}

// Linked ends the start: the node has reached its cluster. It also forgets the rejections, as a
// member may have been rejected over TLS just before it was linked without.
func (r *rejections) Linked() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byAddr, r.atStart, r.started = nil, false, true
}

// rejected says why an endpoint without a link is cut off from its cluster, or returns "". It is
// served unless it has only just started.
func (e *Endpoint) rejected() (why string, served bool) {
	r := &e.Rejections
	r.mu.Lock()
	defer r.mu.Unlock()
	// Members announce themselves at least once in AnnounceInterval, and a packet may be lost.
	recent := max(3*e.Config.AnnounceInterval, rejectedHold)
	var first rejection
	for _, s := range r.byAddr {
		if time.Since(s.Last) < recent && (first.Addr == "" || s.Addr < first.Addr) {
			first = s
		}
	}
	age := time.Since(e.Process.Started)
	holds := first.Addr != "" && r.atStart && age < rejectedHold
	if !holds && age >= answerTime {
		r.atStart, r.started = false, true
	}
	if first.Addr == "" {
		return "", false
	}
	return fmt.Sprintf("alone beside hosts of cluster %q that do not share its secret or certificates, and without their data: %s; %s",
		e.Cluster(), first.Stranger, first.advice), !holds
}

func adviceFor(rejection error) string {
	if _, foreign := errors.AsType[*secret.Other](rejection); foreign {
		return rejoiningAdvice
	}
	return addingAdvice
}

// rejoiningAdvice is read on both hosts, and neither knows which of them has the secret that the operator wants.
const rejoiningAdvice = "if one of the two was reinstalled or has missed a change of the secret, " +
	"run lateral invite on the one that has the data, and paste its line on the other"

// addingAdvice follows every advice to set a secret, as a restart with nothing but the secret
// cuts a node off from the others.
const addingAdvice = "to add a secret to a running cluster without losing its data, set AllowUnauthenticatedPeers=true with it, " +
	`and remove that when all hosts have the secret (docs/jcs/security.md, "Adding a secret to a running cluster")`

// Nameless is for how long a node without a link is not ready as the names of its peers have
// no address. Longer would wait for ever where DNS lists a member only once it is ready, as a
// Service of Kubernetes does without publishNotReadyAddresses, and have no host serve while DNS fails.
const Nameless = 30 * time.Second

// Apart says why this endpoint may be apart from other members, although it misses none that it
// knows of; "" if nothing speaks for that. served: the node may be given work all the same.
func (e *Endpoint) Apart() (why string, served bool) {
	if e.Config.ListenOnly {
		return "", false
	}
	if why := e.Mesh.Dialer().Refused(); why != "" {
		return "other hosts refuse this host: " + why, false
	}
	if why, served := e.rejected(); why != "" && e.Mesh.MemberList().Lonely() {
		return why, served
	}
	if !e.Mesh.MemberList().Lonely() || (len(e.Discoverer.Members()) > 0 && !e.serversUnresolved()) {
		return "", false
	}
	addrs, unresolved := e.Discoverer.Configured()
	waited := time.Since(e.Process.Started) >= Nameless
	for _, name := range slices.Sorted(maps.Keys(unresolved)) {
		if len(addrs) == 0 {
			return fmt.Sprintf("no peer is known, as the name %s in DnsPeers has no address: %v", name, unresolved[name]), waited
		}
	}
	switch {
	case len(addrs) > 0 && All(addrs, func(a string) bool { return e.Mesh.Dialer().Led(a) == mesh.ToSelfOnly }):
		return fmt.Sprintf("the only listed peer, %s, leads to this service itself, by an address that is not its own: that of a load balancer, or of a Service of Kubernetes "+
			"which is not headless (set clusterIP: None); list addresses of the hosts themselves", strings.Join(addrs, ", ")), false
	case len(addrs) > 0 && e.serversUnresolved():
		return fmt.Sprintf("no peer is known, as no name in TcpServers has an address: %s", strings.Join(addrs, ", ")), waited
	case len(addrs) == 0 && len(e.Config.DnsPeers) == 0 && !e.Group.IsValid():
		for _, f := range e.Process.CCF.Findings {
			if strings.HasSuffix(f.Key, "."+e.Name+".attributes.TcpServers") && f.Code == ccf.CodeUnreadablePeer {
				return "no peer is known, as TcpServers can't be read: " + f.String(), false
			}
		}
	}
	return "", false
}

// serversUnresolved reports whether no configured address could be resolved.
func (e *Endpoint) serversUnresolved() bool {
	return len(e.Config.TcpServers) > 0 && All(e.Config.TcpServers, func(a string) bool { return e.Mesh.Dialer().Led(a) == mesh.ToNoName })
}

func All(addrs []string, ok func(string) bool) bool {
	return !slices.ContainsFunc(addrs, func(a string) bool { return !ok(a) })
}
