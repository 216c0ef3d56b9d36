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

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/secret"
)

const (
	// rejectedHold limits how long a starting node stays unready because it has met members with
	// different credentials. Any host can pose as such a member, so this must not keep the node
	// from serving forever.
	rejectedHold = 30 * time.Second
	// A starting node stays unready if it fails to authenticate with a member within answerTime of
	// its start, since members answer immediately. The window extends to lateAnswerTime if the node
	// has not been reported ready yet.
	answerTime     = time.Second
	lateAnswerTime = 3 * time.Second
	// maxRejected limits the addresses that are remembered, since any host can add one.
	maxRejected = 64
)

// rejections records the members that claim this cluster's name but cannot be linked, because the
// two sides have different secrets or certificates. The zero value is ready to use.
type rejections struct {
	mu      sync.Mutex // guards what follows
	byAddr  map[netip.Addr]rejection
	atStart bool // a rejection happened before the node began to serve
	started bool // startup is over, so rejections no longer keep the node unready
}

type rejection struct {
	cache.Stranger
	advice string
}

// Reject records an authentication failure with the member at addr, in either direction. A nil
// error means that the member has left, and clears the record. A host that a rotation has locked out
// is no member, so this endpoint is not isolated without it.
func (e *Endpoint) Reject(addr netip.Addr, why error) {
	e.NoteOutsider(addr, why != nil)
	r := &e.Rejections
	r.mu.Lock()
	defer r.mu.Unlock()
	addr = addr.Unmap()
	if why == nil || e.Rotator.HasLockedOut(addr, why) {
		delete(r.byAddr, addr)
		return
	}
	if r.byAddr == nil || len(r.byAddr) >= maxRejected {
		r.byAddr = map[netip.Addr]rejection{} // members that are still there will be recorded again
	}
	r.byAddr[addr] = rejection{cache.Stranger{Addr: addr.String(), Why: why.Error(), Last: time.Now()}, adviceFor(why)}
	if !r.started && time.Since(e.Process.Started) < lateAnswerTime {
		r.atStart = true
	}
}

// Linked records that the node has reached its cluster, which ends the startup phase. It also
// clears the rejections, because a member may have been rejected over TLS just before it was linked
// without TLS.
func (r *rejections) Linked() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byAddr, r.atStart, r.started = nil, false, true
}

// rejected explains how authentication failures separate this endpoint from its cluster, or returns
// "" if there was no recent failure. The second result reports whether the node may serve clients
// anyway. It may not if the failure happened at startup, until rejectedHold has passed.
func (e *Endpoint) rejected() (why string, served bool) {
	r := &e.Rejections
	r.mu.Lock()
	defer r.mu.Unlock()
	// Members announce themselves at least once per AnnounceInterval. Allow for lost packets.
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
	return fmt.Sprintf("isolated from hosts of cluster %q that do not share its secret or certificates, and without their data: %s; %s",
		e.Cluster(), first.Stranger, first.advice), !holds
}

func adviceFor(rejection error) string {
	if _, foreign := errors.AsType[*secret.Other](rejection); foreign {
		return rejoiningAdvice
	}
	return addingAdvice
}

// rejoiningAdvice is worded to suit both hosts, since neither knows which of them has the secret
// that the operator wants.
const rejoiningAdvice = "if one of the two hosts was reinstalled or has missed a change of the secret, " +
	"run lateral invite on the host that has the data, and run the command that it prints on the other host"

// addingAdvice accompanies every recommendation to set a secret, because restarting one node with
// only the secret added would separate it from the others.
const addingAdvice = "give all hosts the same cluster.secret; a cluster that is running without one also needs " + ccf.AllowVariable + "=true " +
	`until all hosts have the secret (docs/jcs/security.md, "Adding a secret to a running cluster")`

// UnresolvedPeersWait is how long a node without links stays unready while the DNS names of its peers do not
// resolve. The wait must be limited. DNS may list a member only once it is ready, as a Kubernetes
// Service does without publishNotReadyAddresses, and a DNS outage must not keep all hosts from
// serving.
const UnresolvedPeersWait = 30 * time.Second

// IsolationReason explains why this endpoint may be separated from other members, even though no
// member that it knows is missing. It returns "" if nothing suggests that. The second result
// reports whether the node may serve clients despite the reason.
func (e *Endpoint) IsolationReason() (why string, served bool) {
	if e.Config.ListenOnly {
		return "", false
	}
	if why := e.Mesh.Dialer().ClockRefusal(); why != "" {
		return "other hosts refuse this host: " + why, false
	}
	if why, served := e.rejected(); why != "" && e.Mesh.MemberList().HasNoLinks() {
		return why, served
	}
	if !e.Mesh.MemberList().HasNoLinks() || (len(e.Discoverer.Members()) > 0 && !e.serversUnresolved()) {
		return "", false
	}
	// The node has no link and no usable peer. Look for a cause in the configured addresses.
	addrs, unresolved := e.Discoverer.Configured()
	waited := time.Since(e.Process.Started) >= UnresolvedPeersWait
	for _, name := range slices.Sorted(maps.Keys(unresolved)) {
		if len(addrs) == 0 {
			return fmt.Sprintf("no peer is known, as the name %s in DnsPeers has no address: %v", name, unresolved[name]), waited
		}
	}
	switch {
	case len(addrs) > 0 && All(addrs, func(a string) bool { return e.Mesh.Dialer().DialOutcome(a) == mesh.OutcomeSelfViaProxy }):
		return fmt.Sprintf("the only listed peer, %s, leads back to this service through a load balancer, or through a Kubernetes Service that is not "+
			"headless (set clusterIP: None); list the addresses of the hosts themselves", strings.Join(addrs, ", ")), false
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

// serversUnresolved reports whether TcpServers is set, and none of its names could be resolved.
func (e *Endpoint) serversUnresolved() bool {
	return len(e.Config.TcpServers) > 0 && All(e.Config.TcpServers, func(a string) bool { return e.Mesh.Dialer().DialOutcome(a) == mesh.OutcomeUnresolved })
}

func All(addrs []string, ok func(string) bool) bool {
	return !slices.ContainsFunc(addrs, func(a string) bool { return !ok(a) })
}
