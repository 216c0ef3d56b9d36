// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// readEndpoint builds a Lateral from its attributes and validates them together.
func (r *reader) readEndpoint(b *block) *Lateral {
	const s = scopeLateral
	r.resolveDiscovery(b)
	l := &Lateral{
		TcpServers:             b.list(s, "TcpServers"),
		TcpListenerPort:        b.num(s, "TcpListenerPort"),
		TcpListenerHost:        b.text(s, "TcpListenerHost"),
		Receive:                b.bool(s, "Receive"),
		AllowGet:               b.bool(s, "AllowGet"),
		PutOnlyMode:            b.bool(s, "PutOnlyMode") && b.gen != g4,
		AllowPut:               b.bool(s, "AllowPut"),
		IssueRemoveOnPut:       b.bool(s, "IssueRemoveOnPut"),
		FilterRemoveByHashCode: b.bool(s, "FilterRemoveByHashCode"),
		SocketTimeOut:          b.time(s, "SocketTimeOut"),
		OpenTimeOut:            b.time(s, "OpenTimeOut"),
		ZombieQueueMaxSize:     b.num(s, "ZombieQueueMaxSize"),
		UdpDiscoveryEnabled:    b.bool(s, "UdpDiscoveryEnabled"),
		UdpDiscoveryAddr:       b.addr(s, "UdpDiscoveryAddr"),
		UdpDiscoveryPort:       b.num(s, "UdpDiscoveryPort"),
		UdpTTL:                 b.num(s, "UdpTTL"),
		ClusterName:            b.text(s, "ClusterName"),
		Interface:              b.list(s, "Interface"),
		AdvertiseHost:          b.text(s, "AdvertiseHost"),
		DnsPeers:               b.list(s, "DnsPeers"),
		InvitedBy:              b.list(s, "InvitedBy"),
		FoundingHosts:          b.num(s, "FoundingHosts"),
		Standalone:             b.bool(s, "Standalone"),
		LogBytes:               valueOf[int64](b, s, "LogBytes"),
		Bridge:                 b.bool(s, "Bridge"),
		ListenOnly:             b.bool(s, "ListenOnly"),
		HeartbeatInterval:      b.time(s, "HeartbeatInterval"),
		LinkTimeout:            b.time(s, "LinkTimeout"),
		MaxClockSkew:           b.time(s, "MaxClockSkew"),
		AnnounceInterval:       b.time(s, "AnnounceInterval"),
		MemberTimeout:          b.time(s, "MemberTimeout"),
		ForgetAfter:            b.time(s, "ForgetAfter"),
		DrainTimeout:           b.time(s, "DrainTimeout"),
		Witness:                b.bool(s, "Witness"),
		Light:                  b.bool(s, "Light"),
		Ephemeral:              b.bool(s, "Ephemeral"),
		Where:                  map[string]Pos{},
	}
	for k, st := range b.set {
		l.Where[k.name()] = st.pos
	}
	// UdpDiscoveryInterface is JCS 4's name for Interface.
	if only := b.list(s, "UdpDiscoveryInterface"); len(only) > 0 {
		if len(l.Interface) > 0 && !slices.Equal(l.Interface, only) {
			r.reportKey(b, Warning, "UdpDiscoveryInterface", "Interface has a different value, at "+l.Where["Interface"].String(), "Interface takes precedence", "remove one of the two lines")
		} else {
			l.Interface, l.Where["Interface"] = only, l.Where["UdpDiscoveryInterface"]
		}
	}
	r.checkStandalone(b, l)
	r.checkNames(b, l)
	r.checkGroup(b, l)
	r.readSecurity(b, l)
	r.checkPeers(b, l)
	r.checkObserver(b, l)
	r.checkTimes(b, l)
	r.readReconnectPorts(b, l)
	return l
}

// reportKey reports a finding at the line of an endpoint's key, or at the block's declaration if
// the key is not written. Warnings and notes are omitted if the key's value was already reported as
// invalid.
func (r *reader) reportKey(b *block, sev Severity, name, saw, why, do string) {
	k := must(scopeLateral, name)
	if sev != Error && slices.Contains(b.failed, k) {
		return
	}
	pos := cmp.Or(b.set[k].pos, b.pos)
	written := name
	if sp := k.spelled(b.gen); sp != nil {
		written = sp.name
	}
	r.fs.add(sev, pos, b.prefix+"."+written, saw, why, do)
}

// resolveDiscovery decides whether multicast discovery is used alongside TcpServers. Both are used
// if the file asks for both. If the file lists peers and does not mention discovery, discovery is
// turned off, although JCS enables it by default.
func (r *reader) resolveDiscovery(b *block) {
	servers := b.set[must(scopeLateral, "TcpServers")]
	if javaTrim(servers.text) == "" {
		return
	}
	k := must(scopeLateral, "UdpDiscoveryEnabled")
	if !b.written(scopeLateral, "UdpDiscoveryEnabled") {
		if !b.native {
			r.reportKey(b, Note, "TcpServers", "peers are listed, and UdpDiscoveryEnabled is not set", "discovery is off here, while JCS's default is on",
				"write "+b.prefix+".UdpDiscoveryEnabled=false to have JCS nodes do the same, or =true for both")
		}
		b.set[k] = setting{false, "false", servers.pos}
		return
	}
	if b.bool(scopeLateral, "UdpDiscoveryEnabled") {
		r.reportKey(b, Warning, "TcpServers", fmt.Sprintf("TcpServers together with UdpDiscoveryEnabled=true at %s", b.set[k].pos),
			"both are used: the peers listed here and those that discovery finds", "comment out TcpServers to rely on discovery alone")
	}
}

// checkPeers checks how this endpoint finds peers and is found.
func (r *reader) checkPeers(b *block, l *Lateral) {
	if l.UdpDiscoveryEnabled {
		if l.UdpDiscoveryAddr.IsLinkLocalMulticast() {
			r.reportKey(b, Note, "UdpDiscoveryAddr", l.UdpDiscoveryAddr.String(), "routers never forward this group, so the hosts must be on one network segment",
				"choose a 239.x.x.x address and UdpTTL to reach further")
		}
	} else if !l.listsPeers() && !l.Standalone && len(b.failed) == 0 {
		r.reportKey(b, Warning, "UdpDiscoveryEnabled", "no discovery, no TcpServers, no DnsPeers", "this host cannot find peers, although a peer that lists it can still connect",
			"enable discovery or list peers")
	}
	if l.Receive && l.TcpListenerPort == 0 {
		r.reportKey(b, Warning, "TcpListenerPort", "port 0", "a random free port is used, so peers that list this host cannot reach it, and firewalls cannot allow it",
			"write "+b.prefix+".TcpListenerPort=… with a port that only this service uses")
	}
	if l.UdpTTL < 0 || l.UdpTTL > 255 {
		r.reportKey(b, Error, "UdpTTL", fmt.Sprint(l.UdpTTL), "a TTL is 0 to 255", "write 1 for one network segment")
	}
	if k := must(scopeLateral, "AllowGet"); l.PutOnlyMode && l.AllowGet && b.set[k].v != nil {
		r.reportKey(b, Note, "AllowGet", "AllowGet=true with PutOnlyMode=true", "peers are not asked: PutOnlyMode forbids it", "add "+b.prefix+".PutOnlyMode=false to ask them")
	}
	if w := b.text(scopeLateral, "TransmissionTypeName"); w != "TCP" && b.written(scopeLateral, "TransmissionTypeName") {
		r.reportKey(b, Note, "TransmissionTypeName", w, "this factory always uses TCP", "write TCP")
	}
	if slices.Contains(l.Interface, "*") && len(l.Interface) > 1 {
		r.reportKey(b, Warning, "Interface", strings.Join(l.Interface, ","), "* already includes every interface", "write either * or a list of names")
	}
	for _, p := range l.InvitedBy {
		if _, bad := readServer(g4, p); bad != nil {
			r.reportKey(b, Error, "InvitedBy", quote(p), "it is not host:port", "write the address as it appears in the invitation, such as 10.0.0.1:7462")
		}
	}
	for _, p := range l.DnsPeers {
		if _, bad := readServer(g4, p); bad != nil && !strings.HasPrefix(p, "_") {
			r.reportKey(b, Error, "DnsPeers", quote(p), "it is neither name:port nor an SRV record", "write name:port, or _lateral._tcp.name")
		}
	}
}

func (l *Lateral) listsPeers() bool { return len(l.TcpServers)+len(l.DnsPeers)+len(l.InvitedBy) > 0 }

// checkStandalone turns discovery off for a standalone endpoint, and rejects settings that need
// peers. It also rejects any endpoint that is both Light and Witness.
func (r *reader) checkStandalone(b *block, l *Lateral) {
	if l.Light && l.Witness {
		r.reportKey(b, Error, "Light", "Light=true together with Witness=true", "a witness votes and serves no clients, while a light host serves clients and does not vote", "remove one of the lines")
	}
	if !l.Standalone {
		return
	}
	discovers := l.UdpDiscoveryEnabled && b.written(scopeLateral, "UdpDiscoveryEnabled")
	if l.listsPeers() || discovers || l.ListenOnly {
		r.reportKey(b, Error, "Standalone", "Standalone=true together with peers or discovery", "a standalone host connects to no other host", "remove one of the lines")
	}
	if l.Witness {
		r.reportKey(b, Error, "Witness", "Witness=true on a standalone host", "a witness votes in a cluster of other hosts", "give it the cluster's invitation: lateral join --witness")
	}
	if l.Light {
		r.reportKey(b, Error, "Light", "Light=true on a standalone host", "a light host gets its keys from other hosts", "give it the cluster's invitation: lateral join --light")
	}
	if l.FoundingHosts > 1 {
		r.reportKey(b, Error, "FoundingHosts", "several founding hosts on a standalone host", "it would wait forever for the other hosts", "give it the cluster's invitation: lateral run --join")
	}
	l.UdpDiscoveryEnabled = false
	b.imply(must(scopeLateral, "UdpDiscoveryEnabled"), false, l.Where["Standalone"])
}

// checkTimes checks that timeouts are positive and consistent.
func (r *reader) checkTimes(b *block, l *Lateral) {
	if l.LinkTimeout <= l.HeartbeatInterval {
		r.reportKey(b, Error, "LinkTimeout", fmt.Sprintf("%s, with a heartbeat every %s", l.LinkTimeout, l.HeartbeatInterval),
			"healthy links would be closed", "make LinkTimeout several times HeartbeatInterval")
	}
	if l.MemberTimeout <= l.AnnounceInterval {
		r.reportKey(b, Error, "MemberTimeout", fmt.Sprintf("%s, with an announcement every %s", l.MemberTimeout, l.AnnounceInterval),
			"peers would be forgotten between two announcements", "make MemberTimeout several times AnnounceInterval")
	}
	if l.SocketTimeOut <= 0 {
		r.reportKey(b, Warning, "SocketTimeOut", "no timeout", "a get would wait forever for a peer that does not respond", "write 1000, or the longest time that a caller can wait")
	}
	if l.OpenTimeOut <= 0 {
		r.reportKey(b, Warning, "OpenTimeOut", "no timeout", "a connection attempt would wait forever for a host that does not respond", "write 2000")
	}
	if l.ZombieQueueMaxSize < 0 {
		r.reportKey(b, Warning, "ZombieQueueMaxSize", fmt.Sprint(l.ZombieQueueMaxSize), "0 is used, so a JCS peer does not receive the changes that it missed while it was down", "write 0 or more")
		l.ZombieQueueMaxSize = 0
		b.adjust(scopeLateral, "ZombieQueueMaxSize", int64(0))
	}
}

// withoutGroup describes the consequence of an unusable discovery group, for use in findings.
func (b *block) withoutGroup() string {
	if b.gen == g13 || b.native {
		return "discovery is off, so only listed peers are found"
	}
	return "with discovery enabled, its regions run without this auxiliary"
}

// checkGroup turns discovery off if the multicast group is unusable. JCS logs that failure and
// keeps running, but JCS 2 and later drop the whole auxiliary.
func (r *reader) checkGroup(b *block, l *Lateral) {
	severity := Warning
	if b.native {
		severity = Error
	}
	addr := must(scopeLateral, "UdpDiscoveryAddr")
	switch {
	case !l.UdpDiscoveryEnabled:
		return
	case slices.Contains(b.failed, addr):
	case !l.UdpDiscoveryAddr.IsMulticast():
		r.reportKey(b, severity, "UdpDiscoveryAddr", l.UdpDiscoveryAddr.String()+" is not a multicast address", b.withoutGroup(),
			"choose one from 224.0.0.0 to 239.255.255.255, such as 239.1.2.3, or ff02::/16")
	case l.UdpDiscoveryPort == 0:
		r.reportKey(b, severity, "UdpDiscoveryPort", "port 0", b.withoutGroup(), "write the port that all services of the cluster share")
	default:
		return
	}
	l.UdpDiscoveryEnabled, b.failed = false, append(b.failed, addr)
	b.dropped = b.gen != g13
	b.adjust(scopeLateral, "UdpDiscoveryEnabled", false)
}

// maxClusterName is the length in bytes of the longest cluster name that fits in a discovery
// announcement.
const maxClusterName = 128

// checkNames validates the listener's host, the advertised host and the cluster's name.
func (r *reader) checkNames(b *block, l *Lateral) {
	const do = "write the address or host name alone; the port is TcpListenerPort"
	l.TcpListenerHost = javaTrim(l.TcpListenerHost)
	b.adjust(scopeLateral, "TcpListenerHost", l.TcpListenerHost)
	if p := hostProblem(l.TcpListenerHost); p != "" {
		r.reportKey(b, Error, "TcpListenerHost", quote(l.TcpListenerHost)+" "+p, "the listener cannot be opened", do)
	}
	if p := hostProblem(l.AdvertiseHost); p != "" {
		r.reportKey(b, Error, "AdvertiseHost", quote(l.AdvertiseHost)+" "+p, "peers cannot dial it", do)
	} else if a, _ := netip.ParseAddr(l.AdvertiseHost); a.IsUnspecified() || a.IsMulticast() {
		r.reportKey(b, Error, "AdvertiseHost", a.String()+" is not the address of a host", "peers cannot dial it", "remove the line, or write the address at which peers reach this host")
	}
	if len(l.ClusterName) > maxClusterName {
		r.reportKey(b, Error, "ClusterName", fmt.Sprintf("a name of %d bytes", len(l.ClusterName)), "it cannot be announced", fmt.Sprintf("use at most %d bytes", maxClusterName))
	}
}
