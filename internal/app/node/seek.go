// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/internal/cluster/mesh"
)

const (
	// seekInterval is how often the addresses of missing hosts are tried. A host that has lost its disk knows of no
	// other, and must be dialled before it founds a cluster of its own.
	seekInterval = 200 * time.Millisecond
	// seekTimeout bounds one attempt. Attempts overlap, so that one whose packets are dropped delays no other.
	seekTimeout = time.Second
)

// seekHosts gives the mesh those addresses of missing hosts at which a node answers, until ctx ends. It would
// report the others as missing links, and dial them ever more rarely.
func (e *endpoint) seekHosts(ctx context.Context) {
	if e.c.Standalone || (e.order == nil && len(e.c.InvitedBy) == 0) {
		return
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	tick := time.NewTicker(seekInterval)
	defer tick.Stop()
	answers, answered := make(chan string), map[string]time.Time{}
	seek := func() {
		if e.order != nil && e.isUnadmitted() { // DNS may list a container only some time after its start
			e.disc.Refresh()
		}
		sought := e.sought()
		maps.DeleteFunc(answered, func(address string, at time.Time) bool {
			return time.Since(at) > seekTimeout || !slices.Contains(sought, address)
		})
		for _, address := range sought {
			attempts.Go(func() { e.probe(ctx, address, answers) })
		}
	}
	for seek(); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-tick.C:
			seek()
		case address := <-answers:
			answered[address] = time.Now()
		}
		e.disc.Suggest(append(e.required(), slices.Sorted(maps.Keys(answered))...))
	}
}

func (e *endpoint) probe(ctx context.Context, address string, answers chan<- string) {
	ctx, cancel := context.WithTimeout(ctx, seekTimeout)
	defer cancel()
	if err := e.prober.Probe(ctx, address); err != nil {
		return
	}
	select {
	case answers <- address:
	case <-ctx.Done():
	}
}

// sought returns the addresses at which a missing host may be, and which the mesh does not dial by itself.
func (e *endpoint) sought() (list []string) {
	hosts, missing := e.hosts(), e.missingHosts()
	for _, h := range missing {
		list = append(list, h.Addrs...) // none for a founder, until it has admitted a second host
	}
	// A host that is alone because the others were removed misses none. They may have begun other clusters.
	retired := len(hosts) == 1 && len(e.order.View().Removed) > 0
	if len(missing) > 0 || (len(hosts) < 2 && !retired) {
		list = append(list, e.invitedBy()...)
	}
	if !e.listsAllMembers() {
		for _, addresses := range *cmp.Or(e.recordedPeers.Load(), new(e.startMembership().Peers)) {
			list = append(list, addresses...)
		}
	}
	if len(list) == 0 {
		return nil
	}
	slices.Sort(list)
	list = slices.Compact(list)
	for _, peer := range e.disc.Members() {
		list = slices.DeleteFunc(list, func(a string) bool { return peer.ID != 0 && slices.Contains(peer.Addrs, a) })
	}
	return slices.DeleteFunc(list, func(a string) bool { return e.mesh.Dialer().Led(a) == mesh.ToSelf })
}
