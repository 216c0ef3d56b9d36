// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"lateral/internal/base/coherence"
)

// A Service is one process of a host with its Config.
type Service struct {
	Name   string
	Config *Config
}

// CheckHost checks the configurations of all services on one host together. It returns the errors,
// warnings and notes of each Config, and also conflicts between services, such as two that use the
// same port. Findings are in the order of the services and their files.
func CheckHost(services ...Service) []Finding {
	var fs findings
	var files []string
	services = slices.DeleteFunc(slices.Clone(services), func(s Service) bool { return s.Config == nil })
	for i, s := range services {
		files = append(files, s.Config.Files...)
		for _, f := range slices.Concat(s.Config.errs, s.Config.Findings, s.Config.usageFindings()) {
			fs.add(f.Severity, Pos{f.File, f.Line}, f.Key, f.Saw, f.Why, f.Do)
		}
		for _, other := range services[:i] {
			checkSockets(&fs, other, s)
			checkWiring(&fs, other, s)
		}
	}
	errs, rest := fs.split(files)
	all := slices.Concat(errs, rest)
	sortFindings(all, files)
	return all
}

// usageFindings returns the findings that depend on how the Config is used (DatabaseFindings and
// Unlinked), except any that are already in Findings.
func (c *Config) usageFindings() []Finding {
	// A Config without blocks was never read, because an invalid flag stopped the start earlier.
	if len(c.errs) > 0 || len(c.blocks) == 0 {
		return nil
	}
	list := c.DatabaseFindings()
	if len(c.databaseMap()) == 0 { // nothing suggests Redis clients
		list = slices.DeleteFunc(list, func(f Finding) bool { return f.Severity == Note })
	}
	if f, ok := c.Unlinked(); ok {
		list = append(list, f)
	}
	return slices.DeleteFunc(list, func(f Finding) bool { return slices.Contains(c.Findings, f) })
}

// laterals returns the service's lateral auxiliaries, which are its endpoints.
func (s Service) laterals() []Auxiliary {
	return slices.DeleteFunc(slices.Clone(s.Config.Auxiliaries), func(a Auxiliary) bool { return a.Lateral == nil })
}

// posOf returns the position of one of an endpoint's keys. If the key is not written, it returns
// the position of the auxiliary's definition.
func (a Auxiliary) posOf(name string) Pos {
	if p, ok := a.Lateral.Where[name]; ok {
		return p
	}
	return a.Where
}

func (a Auxiliary) key(name string) string { return "jcs.auxiliary." + a.Name + ".attributes." + name }

// checkSockets reports conflicts between the TCP ports and discovery groups of two services on one
// host.
func checkSockets(fs *findings, x, y Service) {
	for _, a := range x.laterals() {
		for _, b := range y.laterals() {
			checkReconnectPorts(fs, a, b)
			checkReconnectPorts(fs, b, a)
			l, m := a.Lateral, b.Lateral
			if sameListener(l, m) {
				fs.add(Error, b.posOf("TcpListenerPort"), b.key("TcpListenerPort"),
					fmt.Sprintf("port %d, which service %s also uses, at %s", m.TcpListenerPort, x.Name, a.posOf("TcpListenerPort")),
					"if both run on one host, the second service cannot start", "give each service its own port")
			}
			if !l.UdpDiscoveryEnabled || !m.UdpDiscoveryEnabled || l.UdpDiscoveryPort != m.UdpDiscoveryPort {
				continue
			}
			if l.UdpDiscoveryAddr != m.UdpDiscoveryAddr {
				fs.add(Warning, b.posOf("UdpDiscoveryAddr"), b.key("UdpDiscoveryAddr"),
					fmt.Sprintf("group %s on UDP port %d; service %s has group %s on that port, at %s", m.UdpDiscoveryAddr, m.UdpDiscoveryPort, x.Name, l.UdpDiscoveryAddr, a.posOf("UdpDiscoveryAddr")),
					"JCS nodes on this host would hear the other group's announcements", "give each group its own port, or both services the same group")
			}
		}
	}
}

// checkWiring compares the regions that two services both declare. If they share a region with
// peers in different ways, one of them serves stale data.
func checkWiring(fs *findings, x, y Service) {
	regions := map[string]Region{}
	for _, r := range x.Config.Regions {
		regions[r.Name] = r
	}
	for _, r := range y.Config.Regions {
		q, ok := regions[r.Name]
		if !ok {
			continue
		}
		key := "jcs.region." + r.Name
		differsIn := func(code, saw, why string) {
			fs.addCoded(code, Warning, r.Where, key, saw+" (service "+x.Name+", at "+q.Where.String()+")", why, "configure the region the same way in both files")
		}
		differs := func(saw, why string) { differsIn("", saw, why) }
		// Either both services or neither should connect the region to peers.
		a, mine := y.Config.lateralOf(r)
		b, theirs := x.Config.lateralOf(q)
		switch {
		case mine != theirs && mine:
			differs("the region has peers in this file, but none in the other", "the two services exchange no changes")
			continue
		case mine != theirs:
			differs("the region has no peers in this file, but has peers in the other", "the two services exchange no changes")
			continue
		case !mine:
			continue
		}
		// Both have peers, so check that they send the same kind of changes and can find each
		// other.
		if r.Attr.Lateral != q.Attr.Lateral {
			differsIn(CodeLateralDiffers, fmt.Sprintf("IsLateral is %t here and %t there", r.Attr.Lateral, q.Attr.Lateral), "one service sends values, and the other does not")
		}
		here := a.Lateral.IssueRemoveOnPut && !coherence.Mode(r.Mode).Replicated()
		there := b.Lateral.IssueRemoveOnPut && !coherence.Mode(q.Mode).Replicated()
		if here != there {
			differs(fmt.Sprintf("IssueRemoveOnPut of its auxiliary is %t here and %t there", here, there),
				"a put invalidates in one direction and replicates in the other")
		}
		if g, h := a.Lateral.meetingPoint(), b.Lateral.meetingPoint(); g != h {
			differs(fmt.Sprintf("its peers meet at %s here and at %s there", g, h), "the two services never find each other for this region")
		}
	}
}

// lateralOf returns the first lateral auxiliary of a region.
func (c *Config) lateralOf(r Region) (Auxiliary, bool) {
	for _, name := range r.Auxiliaries {
		if a, ok := c.Auxiliary(name); ok && a.Lateral != nil && r.UseLateral {
			return a, true
		}
	}
	return Auxiliary{}, false
}

// meetingPoint describes how the endpoint finds its peers: its discovery group or "listed peers",
// and the cluster's name unless that is the default.
func (l *Lateral) meetingPoint() string {
	name := ""
	if l.ClusterName != "" && l.ClusterName != "default" {
		name = " as " + l.ClusterName
	}
	return cmp.Or(l.Group(), "listed peers") + name
}

// Group returns the discovery group as address:port; "" without discovery.
func (l *Lateral) Group() string {
	if !l.UdpDiscoveryEnabled {
		return ""
	}
	return netip.AddrPortFrom(l.UdpDiscoveryAddr, uint16(l.UdpDiscoveryPort)).String()
}
