// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"lateral/internal/base/textfmt"
	"lateral/internal/ops/health"
)

// checkNeighbours listens for other nodes with Options.Neighbours, and reports which were heard. It
// stores the members in s.heard, so that the peers check can dial them.
func (s *hostChecker) checkNeighbours(ctx context.Context) []Finding {
	defer close(s.heard.done)
	heard, err := s.Neighbours(ctx)
	if err != nil && ctx.Err() == nil {
		return []Finding{{Severity: Warning, Saw: fmt.Sprintf("can't listen for neighbours: %v", err),
			Why: "so it is not known whether other peers are heard", Do: "see the findings above; or ask a running service: lateral mesh"}}
	}
	var all []Finding
	// far counts the members on other hosts, and near the members on this host.
	far, near := 0, 0
	for _, n := range heard {
		switch {
		case !n.isMember():
			continue
		case n.ThisHost:
			near++
		default:
			far++
		}
		s.heard.all = append(s.heard.all, n)
		if !n.ThisHost && n.Addr.Addr().IsLoopback() {
			all = append(all, Finding{Severity: Warning, About: []string{n.Name},
				Saw: fmt.Sprintf("%s announces %s, a loopback address%s", n.Name, n.Addr, describeSource(n)),
				Why: "peers that dial it reach themselves; JCS 1.3 announces it when the hostname resolves to 127.x",
				Do:  "on that host, correct AdvertiseHost; for a Java node, let its hostname resolve to its network address in /etc/hosts"})
		}
	}
	f := Finding{Saw: fmt.Sprintf("heard %s on other hosts and %d on this one", textfmt.Count(far, "peer"), near)}
	for _, n := range s.heard.all {
		name := n.Name
		if n.Addr.IsValid() {
			name += " " + n.Addr.String()
		}
		f.Details = append(f.Details, name+describeSource(n))
	}
	refused := s.rejectedFindings(heard)
	if far == 0 {
		s.explainNoNeighbours(&f, heard, near)
		if len(refused) > 0 {
			// A node was heard but rejected, which explains the lack of peers. Show only the
			// rejection.
			f.Because = "neighbours"
		}
	}
	return slices.Concat([]Finding{f}, refused, all)
}

const listenLonger = "\nMembers with another secret or cluster name do not answer; to wait for their announcements: lateral doctor --listen 15s"

// explainNoNeighbours turns f into the warning that no member on another host was heard, with the
// most likely cause. near is the number of members heard on this host.
func (s *hostChecker) explainNoNeighbours(f *Finding, heard []Neighbour, near int) {
	f.Severity, f.Code = Warning, health.NoOtherHost
	f.Saw = fmt.Sprintf("no peer on another host was heard (%d on this one)", near)
	f.Why = "if there are others, their packets don't arrive here"
	f.Do = "run lateral doctor on the other hosts too; check that they run, use the same group and port,\nand that the switch or virtual network between the hosts passes multicast" + listenLonger
	// A container's network is not to blame if multicast crosses it, or has done so before.
	if how := s.inContainer(); how != "" && !slices.ContainsFunc(heard, func(n Neighbour) bool { return n.Cluster != "" || n.Unheard }) {
		f.Saw += "; this is a container (" + how + ") in its own network"
		f.Why = "multicast does not leave a container's bridge"
		f.Do = "run it in its host's network (docker run --network host; Kubernetes: hostNetwork: true),\nor find peers by name instead of multicast (attribute DnsPeers)" + s.dnsPeersRemedy() + listenLonger
	}
	// If nodes of another cluster were heard, multicast works, and the cluster name is the likely
	// problem.
	var clusters []string
	for _, n := range heard {
		if n.Cluster == "" || slices.Contains(clusters, n.Cluster) {
			continue
		}
		clusters = append(clusters, n.Cluster)
		f.Saw += fmt.Sprintf("; but %s announces a cluster %q", n.HeardFrom, n.Cluster)
		if n.Join != "" {
			f.Run = []string{n.Join}
		}
	}
	switch len(clusters) {
	case 0:
		f.Do = s.otherInterfacesRemedy() + f.Do
	case 1:
		f.Why = "peers must have the same ClusterName; nothing is exchanged with other clusters"
		f.Do = "only if they are meant to be one cluster"
	default:
		f.Run = nil
		f.Why = "all peers of a cluster have the same name (attribute ClusterName)"
		f.Do = "if one of them is meant, set ClusterName to it: " + strings.Join(clusters, ", ")
	}
}

// otherInterfacesRemedy lists the interfaces that discovery does not use, each with the command that
// selects it. It returns "" if there are none.
func (s *hostChecker) otherInterfacesRemedy() string {
	var lines []string
	for _, group := range s.groupAddrs() {
		used := s.usedInterfaces(group)
		for _, i := range s.ifs {
			addr := slices.IndexFunc(i.Addrs, func(p netip.Prefix) bool { return p.Addr().Is4() == group.Is4() })
			if i.Loopback || !i.Up || addr < 0 || slices.Contains(used, i.Name) {
				continue
			}
			commands, _ := s.routeRemedy(group, i.Name)
			if !s.usesKernelRoute(group) {
				commands = s.setCommands(group, "Interface", i.Name)
			}
			if len(commands) == 0 {
				commands = []string{"set Interface=" + i.Name + " in the ccf"}
			}
			lines = append(lines, fmt.Sprintf("discovery uses %s; if the other hosts are on %s (%s):\n    %s\n",
				strings.Join(used, ", "), i.Name, i.Addrs[addr], strings.Join(commands, "\n    ")))
		}
	}
	return strings.Join(distinct(lines), "")
}

// dnsPeersRemedy returns text to append to a remedy, with the commands that switch the services
// from multicast to DnsPeers. Each endpoint lists all ports of its discovery group on one other host,
// and finds the remaining members through those. It returns "" if a service's configuration cannot be
// changed by a command.
func (s *hostChecker) dnsPeersRemedy() string {
	text := ":"
	for _, g := range s.Groups {
		var peers []string
		for _, other := range s.Groups {
			if other.Addr == g.Addr && other.Cluster == g.Cluster && other.TCPPort != 0 {
				peers = append(peers, fmt.Sprintf("MEMBER:%d", other.TCPPort))
			}
		}
		if g.Set == nil || len(peers) == 0 {
			return ""
		}
		for _, kv := range [][2]string{{"DnsPeers", strings.Join(distinct(peers), ",")}, {"UdpDiscoveryEnabled", "false"}} {
			c := g.Set(kv[0], kv[1])
			if c == "" {
				return ""
			}
			text += "\n    " + c
		}
	}
	return text + "\nwith the name or address of another peer in place of MEMBER."
}

// rejectedFindings returns a warning for each node whose announcements were heard but rejected.
func (s *hostChecker) rejectedFindings(heard []Neighbour) (all []Finding) {
	for _, n := range heard {
		if n.Refused == "" {
			continue
		}
		f := Finding{Severity: Warning, About: []string{n.HeardFrom.String()}, Saw: fmt.Sprintf("%s is rejected: %s", n.HeardFrom, n.Refused),
			Why: "either a misconfigured peer or an unauthorized host", Do: n.Fix}
		if f.Do == "" {
			f.Do = "if it is a peer, check that both have the same settings"
		}
		all = append(all, f)
	}
	return all
}

// containerMarks are files that container software puts into containers.
var containerMarks = []struct{ path, how string }{
	{"/.dockerenv", "Docker"}, {"/run/.containerenv", "Podman"}, {"/var/run/secrets/kubernetes.io/serviceaccount/namespace", "Kubernetes"},
}

// inContainer returns the name of the container runtime if this process runs in a container with a
// private network. It returns "" outside a container, and in a container that uses the host's
// network.
func (s *hostChecker) inContainer() string {
	for _, m := range containerMarks {
		if !s.isReadable(m.path) {
			continue
		}
		for _, i := range s.ifs {
			if s.isReadable("/sys/class/net/"+i.Name+"/device/uevent") || isVirtualInterface(i.Name) {
				// A physical device, or an interface such as docker0, indicates the host's own
				// network.
				return ""
			}
		}
		return m.how
	}
	return ""
}

// describeSource formats the source address and group of a neighbour's packet. The address is
// omitted if it is the one that the neighbour advertises.
func describeSource(n Neighbour) string {
	text := ""
	if n.HeardFrom.IsValid() && n.HeardFrom != n.Addr.Addr() {
		text += " from " + n.HeardFrom.String()
	}
	if n.Group != "" {
		text += " in " + n.Group
	}
	return text
}
