// SPDX-License-Identifier: Apache-2.0

package javanodes

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"lateral/beacon"
	"lateral/cache"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/jcs"
)

// Also says to Java nodes what discovery says to Lateral's: PASSIVE with the
// regions at once and on every change, and REQUEST with names, which they
// answer at once.
func (j *Side) Also(k discovery.Kind) (front, alone [][]byte) {
	var names []string
	for _, r := range j.regions.All() {
		names = append(names, r.Name())
	}
	if len(names) == 0 && j.e.Config.ListenOnly && k == discovery.Solicit {
		names, k = []string{placeholderRegion}, solicitOnly
	}
	if len(names) == 0 || javaLoopbackOnly(j.e.Config) {
		return nil, nil // no node would read it, or none is to see it
	}
	j.mu.Lock()
	gens := slices.Clone(j.gens)
	late := j.port
	j.mu.Unlock()
	for _, g := range gens {
		p := jcs.Packet{Gen: g, Kind: jcs.Passive, Host: j.host(), Port: late, Requester: j.Requester.Load(), Regions: names}
		if g.Family == jcs.JCS13.Family {
			p.Port = j.e.Discoverer.Port()
		}
		var kinds []jcs.Kind
		switch {
		case k == discovery.Withdraw:
			kinds = []jcs.Kind{jcs.Withdrawal}
		case j.e.Config.Receive && k != solicitOnly:
			kinds = []jcs.Kind{jcs.Passive}
		}
		if k == discovery.Solicit || k == solicitOnly {
			kinds = append(kinds, jcs.Request)
		}
		for _, p.Kind = range kinds {
			b, err := p.Encode(&j.ser)
			switch {
			case err != nil: // JCS 1.3 has no REMOVE
			case g.Framed && j.ser.Key != "":
				alone = append(alone, b)
			default:
				front = append(front, b)
			}
		}
	}
	return front, alone
}

// placeholderRegion stands for a region in the question of an observer that has none yet. Only the
// REQUEST has it: Java nodes answer none without a name, and any will do.
const placeholderRegion = "lateral.observer"

// solicitOnly is a Solicit that announces nothing.
const solicitOnly = discovery.Kind(0)

// host is the address that JCS 1.3 nodes dial: that of the interface that
// sends.
func (j *Side) host() string {
	if h := cmp.Or(j.e.Advertise()); h != "" {
		return h
	}
	if j.e.Conn != nil {
		for _, s := range j.e.Conn.Status() {
			if s.Ready() {
				return s.Addr.String()
			}
		}
	}
	return j.e.Process.Host
}

// Hear takes in a datagram that is none of Lateral's.
func (j *Side) Hear(from beacon.Source, b []byte) {
	if !javaAllowedFrom(j.e.Config, from.Addr.Addr()) {
		return
	}
	p, _, err := jcs.DecodePacket(b, &j.ser)
	if err != nil || p.Requester == j.Requester.Load() || j.e.Discoverer.Knows(cache.NodeID(p.Requester)) {
		return
	}
	j.addGeneration(p.Gen)
	j.trackRegionless(p)
	addr, ip, err := dialAddr(from.Addr.Addr(), from.Loopback, p)
	j.recordSender(from, p, addr)
	j.createAnnouncedRegions(p)
	if err == nil && !javaAllowedFrom(j.e.Config, ip) {
		return // JCS 1.3 may write any host
	}
	switch {
	case p.Kind == jcs.Request:
		j.e.Discoverer.Announce()
	case err != nil:
		j.e.Process.Log.Debug("a Java node is not dialled", "endpoint", j.e.Name, "from", from.Addr, "error", err)
	case p.Kind == jcs.Withdrawal:
		j.mu.Lock()
		delete(j.nodes, addr)
		j.mu.Unlock()
		j.Links.Withdrawn(addr)
	case j.shares(p):
		j.addNode(addr, javaNode{gen: p.Gen, ip: ip, first: time.Now(), id: p.Requester})
		if j.Links.Announced(addr, p) {
			j.e.Discoverer.Announce()
		}
	}
}

// dialAddr is where a Java node is to be dialled: at the source of its
// datagram, as JCS 2 and later do; JCS 1.3 writes its host, which counts if it
// is an address that can be meant.
func dialAddr(source netip.Addr, loopback bool, p *jcs.Packet) (addr string, ip netip.Addr, err error) {
	ip = source.Unmap()
	if h, herr := netip.ParseAddr(p.Host); herr == nil && p.Gen.Family == jcs.JCS13.Family && !h.IsMulticast() && !h.IsUnspecified() && h.IsLoopback() == loopback {
		ip = h.Unmap()
	}
	if p.Port == 0 {
		return "", ip, errors.New("it announces port 0")
	}
	if ip.IsLoopback() && !loopback {
		return "", ip, fmt.Errorf("it announces %s, which is not reachable from other hosts", ip)
	}
	return net.JoinHostPort(ip.String(), strconv.Itoa(p.Port)), ip, nil
}

// addGeneration has a generation announced to from now on. A ccf does not tell JCS 1.3 from 1.3.3, and each logs an error
// for every datagram of the other. So once one of them is heard, the other is left out until it is heard too.
func (j *Side) addGeneration(g *jcs.Generation) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if g.Family == j.gen.Family && !j.heardOwnFamily {
		j.heardOwnFamily = true
		j.gens = slices.DeleteFunc(j.gens, func(other *jcs.Generation) bool { return other.Family == g.Family })
	}
	if !slices.Contains(j.gens, g) {
		j.gens = append(j.gens, g)
	}
}

func (j *Side) addNode(addr string, n javaNode) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if old, ok := j.nodes[addr]; ok && old.id == n.id {
		return
	}
	if len(j.nodes) < maxJavaNodes {
		j.nodes[addr] = n
	}
}

// shares reports whether a node has a region in common with us. One that is
// declared later is found in a later datagram.
func (j *Side) shares(p *jcs.Packet) bool {
	for _, r := range j.regions.All() {
		if slices.Contains(p.Regions, r.Name()) {
			return true
		}
	}
	return false
}

// trackRegionless notes a node that has named no region yet.
func (j *Side) trackRegionless(p *jcs.Packet) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch m := j.regionless[p.Requester]; {
	case len(p.Regions) > 0 || p.Kind == jcs.Withdrawal:
		delete(j.regionless, p.Requester)
	case m == nil && len(j.regionless) < maxJavaNodes:
		now := time.Now()
		j.regionless[p.Requester] = &regionlessNode{until: now.Add(askFor), next: now.Add(askFirst), pause: askFirst}
	}
}

// askAgain reports whether a node that has named no region is to be asked.
func (j *Side) askAgain(now time.Time) (due bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for id, m := range j.regionless {
		switch {
		case now.After(m.until):
			delete(j.regionless, id)
		case !now.Before(m.next):
			due = true
			m.pause = min(2*m.pause, maxAskPause)
			m.next = now.Add(m.pause)
		}
	}
	return due
}

// recordSender keeps what a datagram tells of its sender, for the status: also of nodes that share
// no region or cannot be dialled.
func (j *Side) recordSender(from beacon.Source, p *jcs.Packet, addr string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if p.Kind == jcs.Withdrawal {
		delete(j.seen, p.Requester)
		return
	}
	now := time.Now()
	n := j.seen[p.Requester]
	if n == nil {
		if len(j.seen) >= maxJavaNodes {
			return
		}
		n = &cache.JavaNode{ID: fmt.Sprintf("%016x", uint64(p.Requester)), First: now, Lateral: jcs.IsLateral(p.Requester), Observer: jcs.IsObserver(p.Requester)}
		j.seen[p.Requester] = n
	}
	n.Heard, n.Generation, n.Source = now, p.Gen.Family, from.Addr.Addr().Unmap().String()
	if p.Kind == jcs.Request {
		return // what it says of itself is the group's address
	}
	n.Addr, n.Announced = addr, net.JoinHostPort(p.Host, strconv.Itoa(p.Port))
	n.Regions = slices.Sorted(slices.Values(p.Regions))
}

// expireSeen drops nodes that are no longer heard.
func (j *Side) expireSeen(silence time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	maps.DeleteFunc(j.seen, func(_ int64, n *cache.JavaNode) bool { return time.Since(n.Heard) > silence })
}

// announcedNodes returns the nodes that were heard and have announced something.
func (j *Side) announcedNodes() (out []cache.JavaNode) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, n := range j.seen {
		if n.Announced != "" {
			c := *n
			c.Regions = slices.Clone(n.Regions)
			out = append(out, c)
		}
	}
	slices.SortFunc(out, func(a, b cache.JavaNode) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.Announced, b.Announced), cmp.Compare(a.ID, b.ID))
	})
	return out
}

// createAnnouncedRegions makes the regions that a Java node has named, where the ccf binds new ones to this
// endpoint: an observer is sent changes only of regions that it has.
func (j *Side) createAnnouncedRegions(p *jcs.Packet) {
	if !j.e.Config.ListenOnly || p.Kind != jcs.Passive || jcs.IsObserver(p.Requester) {
		return
	}
	for _, name := range p.Regions {
		j.regions.Find(name)
	}
}

// memberTimeout is for how long a Java node may not be heard before it is forgotten.
func (j *Side) memberTimeout() time.Duration {
	return cmp.Or(j.e.Config.MemberTimeout, discovery.DefaultMemberTimeout)
}
