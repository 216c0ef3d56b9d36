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

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/beacon"
	"lateral/internal/cluster/discovery"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// Datagrams returns the JCS discovery messages to send along with a Lateral discovery message of
// kind k, for each JCS version in use. A withdrawal becomes REMOVE. Any other message becomes
// PASSIVE, which announces the endpoint's regions. A solicitation adds a REQUEST, which Java nodes
// answer at once.
//
// The messages in the first result can precede Lateral's own message in one datagram, because JCS
// ignores trailing bytes. Those in the second result, such as encrypted ones, each need their own
// datagram.
func (j *Side) Datagrams(k discovery.Kind) (front, alone [][]byte) {
	names := j.regionNames()
	// A listen-only endpoint has no regions until Java nodes announce theirs. Java nodes ignore a
	// REQUEST without regions, so send a placeholder name.
	if len(names) == 0 && j.e.Config.ListenOnly && k == discovery.Solicit {
		names, k = []string{placeholderRegion}, solicitOnly
	}
	if len(names) == 0 || javaLoopbackOnly(j.e.Config) {
		return nil, nil // there is nothing to announce, or region names must not be multicast
	}
	j.mu.Lock()
	gens := slices.Clone(j.gens)
	port, extraPort := j.port, j.extraJCS13Port
	// The Java nodes of other machines would dial an announced port in vain, and some versions then stop
	// trying for good. A confined endpoint therefore announces itself only after a Java node of its own
	// machine has spoken.
	announces := j.e.Config.Receive && k != solicitOnly && (!j.e.Config.ConfinesJava() || len(j.seen) > 0)
	j.mu.Unlock()
	for _, g := range gens {
		p := jcs.Packet{Gen: g, Kind: jcs.Passive, Host: j.host(), Port: port, Requester: j.Requester.Load(), Regions: names}
		// Always announce the endpoint's own port to JCS 1.3. Any extra port is announced
		// separately below.
		if g.Family == jcs.JCS13.Family {
			p.Port = j.e.Discoverer.Port()
		}
		var kinds []jcs.Kind
		switch {
		case k == discovery.Withdraw:
			kinds = []jcs.Kind{jcs.Withdrawal}
		case announces:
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
		if g.Family == jcs.JCS13.Family && extraPort != 0 && slices.Contains(kinds, jcs.Passive) {
			p.Kind, p.Port = jcs.Passive, extraPort
			if b, err := p.Encode(&j.ser); err == nil {
				alone = append(alone, b)
			}
		}
	}
	return front, alone
}

func (j *Side) regionNames() (names []string) {
	for _, r := range j.regions.All() {
		names = append(names, r.Name())
	}
	return names
}

// placeholderRegion is the region name in the REQUEST of a listen-only endpoint that has no regions
// yet. Java nodes ignore a REQUEST without regions, but accept any name. The placeholder is never
// announced in a PASSIVE message.
const placeholderRegion = "lateral.observer"

// solicitOnly is a message kind local to this package. It sends a REQUEST without the PASSIVE
// announcement.
const solicitOnly = discovery.Kind(0)

// host returns the address that JCS 1.3 nodes should dial: the advertised address if there is one,
// then the address of a multicast interface, then the host name.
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

// HandleDatagram handles a datagram that is not in Lateral's format, and so may come from a Java node.
func (j *Side) HandleDatagram(from beacon.Source, b []byte) {
	if !j.admits(from.Addr.Addr()) {
		j.noteOutsider(from.Addr.Addr(), b)
		return
	}
	p, _, err := jcs.DecodePacket(b, &j.ser)
	// Ignore the JCS datagrams of this node and of known Lateral nodes.
	if err != nil || p.Requester == j.Requester.Load() || j.e.Discoverer.Knows(cache.NodeID(p.Requester)) {
		return
	}
	defer sleep.Wake(j.heard)
	j.addGeneration(p.Gen)
	j.trackRegionless(p)
	addr, ip, err := dialAddr(from.Addr.Addr(), from.Loopback, p, j.e.Process.HasIP)
	if err == nil && j.isOwnListener(addr) {
		err = fmt.Errorf("it announces %s, which is this node's own listener", addr)
	}
	j.recordSender(from, p, addr)
	j.createAnnouncedRegions(p)
	if err == nil && !j.admits(ip) {
		return // a JCS 1.3 datagram can specify any host, so check it too
	}
	switch {
	case p.Kind == jcs.Request:
		j.e.Discoverer.Announce()
	case err != nil:
		j.e.Process.Log.Debug("a Java node is not dialled", "endpoint", j.e.Name, "from", from.Addr, "error", err)
	case p.Kind == jcs.Withdrawal:
		j.Links.Withdrawn(addr)
	case j.shares(p):
		// Announce this node at once, so that a new Java node dials back.
		if j.Links.Announced(addr, p) {
			j.e.Discoverer.Announce()
		}
	}
}

// noteOutsider records the sender of a datagram that was not admitted, if it is a Java node that shares a
// region with this endpoint, and the operator has made no choice about Java nodes.
func (j *Side) noteOutsider(from netip.Addr, datagram []byte) {
	if !j.e.Config.ConfinesJava() {
		return
	}
	if p, _, err := jcs.DecodePacket(datagram, &j.ser); err == nil && !jcs.IsLateral(p.Requester) && j.shares(p) {
		j.e.NoteOutsider(from, p.Kind != jcs.Withdrawal)
	}
}

// dialAddr returns the address at which to dial the sender of a datagram. This is normally the
// datagram's source, as in JCS 2 and later.
//
// For JCS 1.3 it is the host named in the datagram, if that is a plausible unicast IP address. A
// loopback address is plausible only in a datagram that arrived over loopback, and any other
// address only in one that did not. An address of this host is plausible only in a datagram from this
// host: every Docker host has the same address on docker0, for example.
func dialAddr(source netip.Addr, loopback bool, p *jcs.Packet, isOwn func(ip string) bool) (addr string, ip netip.Addr, err error) {
	ip = source.Unmap()
	if h, herr := netip.ParseAddr(p.Host); herr == nil && p.Gen.Family == jcs.JCS13.Family && !h.IsMulticast() && !h.IsUnspecified() && h.IsLoopback() == loopback {
		if h = h.Unmap(); h == ip || !isOwn(h.String()) || isOwn(ip.String()) {
			ip = h
		}
	}
	if p.Port == 0 {
		return "", ip, errors.New("it announces port 0")
	}
	if ip.IsLoopback() && !loopback {
		return "", ip, fmt.Errorf("it announces %s, which is not reachable from other hosts", ip)
	}
	return net.JoinHostPort(ip.String(), strconv.Itoa(p.Port)), ip, nil
}

// isOwnListener reports whether a connection to addr would reach this endpoint.
func (j *Side) isOwnListener(addr string) bool {
	to, err := netip.ParseAddrPort(addr)
	if err != nil || j.e.Listener == nil {
		return false
	}
	j.mu.Lock()
	ports := []int{j.e.Discoverer.Port(), j.port, j.extraJCS13Port}
	j.mu.Unlock()
	if !slices.Contains(ports, int(to.Port())) {
		return false
	}
	if bound := netconn.IP(j.e.Listener.Addr().String()); bound.IsValid() && !bound.IsUnspecified() {
		return bound == to.Addr()
	}
	return j.e.Process.HasIP(to.Addr().String())
}

// addGeneration adds g to the JCS versions in whose format this node announces itself. A ccf file
// does not distinguish JCS 1.3 from 1.3.3, so at first both get announcements. But each logs an
// error for every datagram meant for the other. So once a datagram of one has arrived,
// announcements for the other stop until it sends a datagram too.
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

// shares reports whether the announced node has a region in common with this endpoint. A region
// that is declared later is picked up from a later datagram.
func (j *Side) shares(p *jcs.Packet) bool {
	for _, r := range j.regions.All() {
		if slices.Contains(p.Regions, r.Name()) {
			return true
		}
	}
	return false
}

// trackRegionless starts tracking a node whose datagram lists no regions, and stops when the node
// lists some or leaves.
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

// askAgain reports whether another REQUEST is due for a node that has announced no regions, and
// advances the backoff of each such node.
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

// recordSender stores the details of a datagram's sender for the status report. This includes nodes
// that share no region or cannot be dialed.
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
		return // the address in a REQUEST may be the multicast group's
	}
	n.Addr, n.Announced = addr, net.JoinHostPort(p.Host, strconv.Itoa(p.Port))
	n.Regions = slices.Sorted(slices.Values(p.Regions))
}

// expireSeen removes the nodes that have sent no datagram for the given time from the status
// report.
func (j *Side) expireSeen(silence time.Duration) {
	j.mu.Lock()
	defer j.mu.Unlock()
	maps.DeleteFunc(j.seen, func(_ int64, n *cache.JavaNode) bool { return time.Since(n.Heard) > silence })
}

// announcedNodes returns copies of the status records of the nodes that have announced an address.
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

// createAnnouncedRegions lets a listen-only endpoint create the regions that a Java node announces,
// if the ccf defaults assign new regions to this endpoint. The endpoint must have those regions in
// order to announce them, since Java nodes send it changes only for announced regions.
func (j *Side) createAnnouncedRegions(p *jcs.Packet) {
	if !j.e.Config.ListenOnly || p.Kind != jcs.Passive || jcs.IsObserver(p.Requester) {
		return
	}
	for _, name := range p.Regions {
		j.regions.Find(name)
	}
}

// memberTimeout returns how long a Java node may be silent before it is forgotten.
func (j *Side) memberTimeout() time.Duration {
	return cmp.Or(j.e.Config.MemberTimeout, discovery.DefaultMemberTimeout)
}
