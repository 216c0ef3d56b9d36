// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh"
)

const (
	// seekInterval is how often the addresses of missing hosts are probed. It is short because a
	// host that has lost its disk knows no other host, and must be dialled before it founds a
	// cluster of its own.
	seekInterval = 200 * time.Millisecond
	// seekTimeout bounds one probe. Probes overlap, so that a probe whose packets are dropped does
	// not delay the next.
	seekTimeout = time.Second
)

// SeekHosts probes the addresses of missing hosts until ctx is done, and passes those where a node
// answers to the mesh. It withholds the other addresses, because the mesh would report them as
// missing links and dial them with increasing back-off.
func (hl *List) SeekHosts(ctx context.Context) {
	if hl.Net.Config.Standalone || (hl.Replicator == nil && len(hl.Net.Config.InvitedBy) == 0) {
		return
	}
	var attempts sync.WaitGroup
	defer attempts.Wait()
	tick := time.NewTimer(seekInterval)
	defer tick.Stop()
	answers, answered := make(chan string), map[string]time.Time{}
	links := hl.Net.Mesh.Acknowledgements()
	links.Subscribe()
	defer links.Unsubscribe()
	var linksChanged <-chan struct{} // nil unless the loop is resting
	seek := func() {
		changed := links.Next() // before the check, so that no loss of a link is missed
		unadmitted := hl.Replicator != nil && hl.IsUnadmitted()
		// DNS may list a container only some time after it has started.
		if unadmitted {
			hl.Net.Discoverer.Refresh()
		}
		sought := hl.addressesToProbe()
		// Withdraw the addresses that have stopped answering or are no longer needed.
		maps.DeleteFunc(answered, func(address string, at time.Time) bool {
			return time.Since(at) > seekTimeout || !slices.Contains(sought, address)
		})
		for _, address := range sought {
			attempts.Go(func() { hl.probe(ctx, address, answers) })
		}
		// While all hosts are linked, rest for a second, or until a link closes.
		pause := seekInterval
		linksChanged = nil
		if len(sought) == 0 && !unadmitted && hl.Replicator != nil && hl.Owner.ListsAllMembers() && len(hl.MissingHosts()) == 0 {
			pause, linksChanged = time.Second, changed
		}
		tick.Reset(sleep.Aligned(pause))
	}
	for seek(); ctx.Err() == nil; {
		select {
		case <-ctx.Done():
		case <-tick.C:
			seek()
		case <-linksChanged:
			linksChanged = nil
			tick.Reset(sleep.Aligned(seekInterval))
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

// addressesToProbe returns the addresses where a missing host may be and that the mesh does not
// already dial.
func (hl *List) addressesToProbe() (list []string) {
	hosts, missing := hl.All(), hl.MissingHosts()
	// A host that a takeover has removed may be serving, and must learn of its removal as soon as possible.
	for _, h := range slices.Concat(missing, hl.DismissedHosts()) {
		// A host that founded the cluster has no addresses in the view until a second host has
		// joined.
		list = append(list, h.Addrs...)
	}
	// A host that is alone because the others were removed does not look for them. They may have
	// founded other clusters.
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
	// Leave out duplicates, addresses of members that discovery already knows, and this host's own
	// addresses.
	slices.Sort(list)
	list = slices.Compact(list)
	for _, peer := range hl.Net.Discoverer.Members() {
		list = slices.DeleteFunc(list, func(a string) bool { return peer.ID != 0 && slices.Contains(peer.Addrs, a) })
	}
	return slices.DeleteFunc(list, func(a string) bool { return hl.Net.Mesh.Dialer().DialOutcome(a) == mesh.OutcomeSelf })
}
