// SPDX-License-Identifier: Apache-2.0

package membership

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

// SeekHosts gives the mesh those addresses of missing hosts at which a node answers, until ctx ends. It would
// report the others as missing links, and dial them ever more rarely.
func (hl *List) SeekHosts(ctx context.Context) {
	if hl.Net.Config.Standalone || (hl.Replicator == nil && len(hl.Net.Config.InvitedBy) == 0) {
		return
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	tick := time.NewTicker(seekInterval)
	defer tick.Stop()
	answers, answered := make(chan string), map[string]time.Time{}
	seek := func() {
		if hl.Replicator != nil && hl.IsUnadmitted() { // DNS may list a container only some time after its start
			hl.Net.Discoverer.Refresh()
		}
		sought := hl.addressesToProbe()
		maps.DeleteFunc(answered, func(address string, at time.Time) bool {
			return time.Since(at) > seekTimeout || !slices.Contains(sought, address)
		})
		for _, address := range sought {
			attempts.Go(func() { hl.probe(ctx, address, answers) })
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
		hl.Net.Discoverer.Suggest(append(hl.Required(), slices.Sorted(maps.Keys(answered))...))
	}
}

func (hl *List) probe(ctx context.Context, address string, answers chan<- string) {
	ctx, cancel := context.WithTimeout(ctx, seekTimeout)
	defer cancel()
	if err := hl.Owner.Knock(ctx, address); err != nil {
		return
	}
	select {
	case answers <- address:
	case <-ctx.Done():
	}
}

// addressesToProbe returns the addresses at which a missing host may be, and which the mesh does not dial by itself.
func (hl *List) addressesToProbe() (list []string) {
	hosts, missing := hl.All(), hl.MissingHosts()
	for _, h := range missing {
		list = append(list, h.Addrs...) // none for a founder, until it has admitted a second host
	}
	// A host that is alone because the others were removed misses none. They may have begun other clusters.
	retired := len(hosts) == 1 && len(hl.Replicator.View().Removed) > 0
	if len(missing) > 0 || (len(hosts) < 2 && !retired) {
		list = append(list, hl.invitedBy()...)
	}
	if !hl.Owner.ListsAllMembers() {
		for _, addresses := range *cmp.Or(hl.recordedPeers.Load(), new(hl.StartMembership().Peers)) {
			list = append(list, addresses...)
		}
	}
	if len(list) == 0 {
		return nil
	}
	slices.Sort(list)
	list = slices.Compact(list)
	for _, peer := range hl.Net.Discoverer.Members() {
		list = slices.DeleteFunc(list, func(a string) bool { return peer.ID != 0 && slices.Contains(peer.Addrs, a) })
	}
	return slices.DeleteFunc(list, func(a string) bool { return hl.Net.Mesh.Dialer().Led(a) == mesh.ToSelf })
}
