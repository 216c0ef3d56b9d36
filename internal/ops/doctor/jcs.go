// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/ops/sysinfo"
)

// A JavaNode describes an Apache JCS node, as seen through its discovery datagrams and the
// connections of a running service. The caller implements the JCS protocol and fills in the fields.
type JavaNode struct {
	Generation string     // "jcs-1.3", "jcs-2", "jcs-3", "jcs-4"
	ID         string     // identifies the process, and changes at each start
	Source     netip.Addr // the source address of its datagrams
	Host       string     // the host that its datagrams announce
	Port       int        // the listening port that its datagrams announce
	// Dialled is the address at which other nodes dial this node: JCS 1.3 uses Host, and later
	// versions use Source. It is zero if the node cannot be dialled.
	Dialled netip.AddrPort
	Group   string    // the group it was heard in: "224.0.0.1:6780"
	Regions []string  // the regions it has announced
	First   time.Time // when it was first heard
	Last    time.Time

	// Service is the service on this host that is linked with the node, or "" if there is none. The
	// following fields describe the node as that service sees it.
	Service string
	Ours    netip.AddrPort // where the service listens; zero if it is not known
	// Wanted is true if the node should have dialled the service, because they share a region and
	// the service listens.
	Wanted bool
	// In is true if the Java node has dialled the service, and Out if the service has dialled the
	// Java node.
	In, Out bool
	Down    string // why the service has no connection to the node
}

// JCS supplies the information that the checks of Java nodes need.
type JCS struct {
	// Heard returns the Java nodes that were heard, including their link state if services are
	// running.
	Heard func(ctx context.Context) ([]JavaNode, error)
	// Owners returns the processes that hold a port, and Has reports whether this machine has an
	// address. If they are nil, the operating system is queried.
	Owners func(proto string, addr netip.Addr, port uint16) ([]sysinfo.Process, error)
	Has    func(a netip.Addr) bool
}

// Checks returns the checks of Java nodes. They report nothing if no Java node was heard.
//
//	jcs-nodes    lists the nodes, their JCS versions, and which side sends updates
//	jcs-address  each node announces an address that other nodes can dial
//	jcs-listener the node's own process listens at that address
//	jcs-regions  the nodes have the same regions
func (j JCS) Checks() []Check {
	if j.Owners == nil {
		j.Owners = sysinfo.OwnersOf
	}
	if j.Has == nil {
		ifs, _ := sysinfo.Interfaces()
		j.Has = func(a netip.Addr) bool {
			return slices.ContainsFunc(ifs, func(i sysinfo.Interface) bool { return i.Has(a) })
		}
	}
	// The four checks share the result of a single call to Heard.
	var once sync.Once
	var nodes []JavaNode
	var failed error
	with := func(look func([]JavaNode) []Finding) func(context.Context) []Finding {
		return func(ctx context.Context) []Finding {
			once.Do(func() { nodes, failed = j.Heard(ctx); nodes = withoutRestarted(nodes) })
			if failed != nil || len(nodes) == 0 {
				return nil // a failure to listen is reported by the neighbours check
			}
			return look(nodes)
		}
	}
	after := []string{"multicast-loop", "udp-port"}
	return []Check{
		{Name: "jcs-nodes", DependsOn: after, Run: with(j.checkNodes)},
		{Name: "jcs-address", DependsOn: after, Run: with(j.checkAddresses)},
		{Name: "jcs-listener", DependsOn: after, Run: with(j.checkListeners)},
		{Name: "jcs-regions", DependsOn: after, Run: with(j.checkRegionSets)},
	}
}

// withoutRestarted returns nodes without the processes that have since been restarted. A process
// counts as restarted if a newer process has the same address and port, and was first heard only
// once the older process had stopped announcing itself.
func withoutRestarted(nodes []JavaNode) []JavaNode {
	return slices.DeleteFunc(slices.Clone(nodes), func(n JavaNode) bool {
		return slices.ContainsFunc(nodes, func(o JavaNode) bool {
			return o.ID != n.ID && o.Source == n.Source && o.Port == n.Port && o.Generation == n.Generation && o.Group == n.Group && !o.First.Before(n.Last)
		})
	})
}

// name describes the node for use in a sentence.
func (n *JavaNode) name() string {
	return fmt.Sprintf("the Java node (%s) at %s port %d", n.Generation, n.Source, n.Port)
}

func (n *JavaNode) about() []string { return []string{fmt.Sprintf("%s:%d", n.Source, n.Port), n.Group} }

// isJCS13 reports whether the node runs JCS 1.3, whose peers dial the host announced in its
// datagrams.
func (n *JavaNode) isJCS13() bool { return n.Generation == "jcs-1.3" }

// checkNodes lists the Java nodes, and warns about each node that should be sending updates to a
// local service but has sent nothing.
func (j JCS) checkNodes(nodes []JavaNode) []Finding {
	f := Finding{Saw: fmt.Sprintf("heard %s; JCS has no versions (the last write to arrive wins), no acknowledgements and no authentication", textfmt.Count(len(nodes), "Java node"))}
	all := []Finding{}
	for _, n := range nodes {
		line := fmt.Sprintf("%s port %d, %s, regions %s", n.Source, n.Port, n.Generation, shortList(n.Regions))
		if n.Service != "" {
			line += fmt.Sprintf("; %s: %s", n.Service, n.direction())
		}
		f.Details = append(f.Details, line)
		// Warn only if the node has had enough time to dial the service.
		if !n.Wanted || n.In || n.Last.Sub(n.First) < javaDialDelay {
			continue
		}
		w := Finding{Severity: Warning, About: n.about(),
			Saw: fmt.Sprintf("%s has sent service %s nothing in the %s since it was first heard: it has not connected, or has had no changes", n.name(), n.Service, n.Last.Sub(n.First).Round(time.Second)),
			Why: "Java nodes write only to peers that they have dialled; a connection cannot be identified before its first message",
			Do:  "if it has writes: search its log for that address; a firewall may block it"}
		if n.Generation == "jcs-2" {
			w.Do = "JCS 2 finds no nodes by discovery: list this node in its TcpServers, in its cache.ccf, and restart the Java process"
			if n.Ours.IsValid() {
				w.Do += fmt.Sprintf("; for its lateral auxiliary AUX:\n    jcs.auxiliary.AUX.attributes.TcpServers=%s", n.Ours)
			}
			w.Do += "\nif it is listed, the Java process was connected to an earlier process on this port, and never dials the port again: " +
				"list a second port and have the service use it (docs/jcs/migration.md), or restart the Java process"
		}
		all = append(all, w)
	}
	return append([]Finding{f}, all...)
}

// javaDialDelay is the time within which a Java node dials a node that it has discovered.
const javaDialDelay = 5 * time.Second

// direction describes which side sends updates: the node, the service, both or neither.
func (n *JavaNode) direction() string {
	switch {
	case n.In && n.Out:
		return "both write"
	case n.In:
		return "only the node writes to the service"
	case n.Out:
		return "only the service writes to the node"
	}
	return cmp.Or(n.Down, "no connection")
}

func shortList(words []string) string {
	const most = 12
	if len(words) > most {
		return strings.Join(words[:most], ", ") + fmt.Sprintf(" and %d more", len(words)-most)
	}
	return cmp.Or(strings.Join(words, ", "), "none yet")
}

// checkAddresses finds JCS 1.3 nodes that announce an address other than the source of their
// datagrams, so that peers may dial the wrong host. Later JCS versions are dialled at the source
// address, whatever they announce.
func (j JCS) checkAddresses(nodes []JavaNode) []Finding {
	var all []Finding
	good := 0
	for _, n := range nodes {
		a, err := netip.ParseAddr(n.Host)
		a = a.Unmap()
		switch {
		case !n.isJCS13() || err != nil || a == n.Source:
			good++
		case a.IsLoopback() && !n.Source.IsLoopback():
			f := Finding{Severity: Failure, About: n.about(),
				Saw: fmt.Sprintf("%s announces %s, a loopback address", n.name(), n.Host),
				Why: "JCS 1.3 nodes dial the announced address, that is, themselves: no other host writes to it",
				Do:  "on that host, let its own name resolve to its network address in /etc/hosts (lateral doctor run there shows the line), and restart the Java process"}
			if j.Has(n.Source) {
				f.Do = "let this host's own name resolve to its network address (see hostname), and restart the Java process"
			}
			all = append(all, f)
		case j.Has(a) && !j.Has(n.Source):
			all = append(all, Finding{Severity: Warning, About: n.about(),
				Saw: fmt.Sprintf("%s announces %s, which is also an address of this host", n.name(), n.Host),
				Why: "Lateral dials the source of its datagrams instead, but JCS 1.3 nodes with that address dial themselves",
				Do:  fmt.Sprintf("on that host, let its own name resolve to %s in /etc/hosts, and restart the Java process", n.Source)})
		default:
			all = append(all, Finding{Severity: Warning, About: n.about(),
				Saw: fmt.Sprintf("%s announces %s, and its datagrams come from %s", n.name(), n.Host, n.Source),
				Why: "JCS 1.3 nodes dial the announced address: if that is obsolete or belongs to another interface (a container network, say), they do not reach it",
				Do: fmt.Sprintf("try from another host: nc -vz %s %d\nif that fails, let the name of its host resolve to %s, take the other interface down, or list the nodes in TcpServers",
					n.Host, n.Port, n.Source)})
		}
	}
	if len(all) == 0 {
		return []Finding{{Saw: fmt.Sprintf("%s can be dialled at the announced addresses", textfmt.Count(good, "Java node"))}}
	}
	return all
}

// checkRegionSets warns if Java nodes with the same JCS version and discovery group do not all have
// the same regions.
func (j JCS) checkRegionSets(nodes []JavaNode) []Finding {
	var all []Finding
	groups := map[string][]JavaNode{}
	for _, n := range nodes {
		key := n.Generation + " in " + n.Group
		groups[key] = append(groups[key], n)
	}
	compared := 0
	for _, key := range slices.Sorted(maps.Keys(groups)) {
		of := groups[key]
		if len(of) < 2 {
			continue
		}
		compared += len(of)
		// Map each region to the nodes that announce it.
		have := map[string][]string{}
		for _, n := range of {
			for _, r := range n.Regions {
				have[r] = append(have[r], fmt.Sprintf("%s:%d", n.Source, n.Port))
			}
		}
		f := Finding{Severity: Warning, About: []string{of[0].Group},
			Why: "changes of a region do not reach nodes that lack the region",
			Do: "compare the cache.ccf of these nodes. An undeclared region is created on first use, so check again in a minute.\n" +
				"Where it is needed, declare it, with the node's lateral auxiliary in place of AUX, and restart the Java process:"}
		// List each region that some nodes lack, and add its declaration to the remedy.
		for _, r := range slices.Sorted(maps.Keys(have)) {
			if len(have[r]) < len(of) {
				f.Details = append(f.Details, fmt.Sprintf("region %s: on %s; not on %s", r, shortList(have[r]), shortList(nodesNotIn(of, have[r]))))
				if len(f.Details) <= maxDeclared {
					f.Do += fmt.Sprintf("\n    jcs.region.%s=AUX", indent(r, ""))
				}
			}
		}
		if n := len(f.Details); n > 0 {
			f.Saw = fmt.Sprintf("%d of %d regions are missing on some of the %d Java nodes of %s", n, len(have), len(of), key)
			f.Details = clipLines(f.Details)
			all = append(all, f)
		}
	}
	if len(all) == 0 && compared > 0 {
		return []Finding{{Saw: fmt.Sprintf("%s have the same regions as others of their generation", textfmt.Count(compared, "Java node"))}}
	}
	return all
}

// maxDeclared limits the region declarations that a remedy prints for the operator to copy.
const maxDeclared = 8

// nodesNotIn returns the "address:port" of each node that is not listed in names.
func nodesNotIn(nodes []JavaNode, names []string) (out []string) {
	for _, n := range nodes {
		if name := fmt.Sprintf("%s:%d", n.Source, n.Port); !slices.Contains(names, name) {
			out = append(out, name)
		}
	}
	return out
}

// clipLines returns the first 20 lines, followed by a count of the omitted lines if there are any.
func clipLines(lines []string) []string {
	const most = 20
	if len(lines) > most {
		return append(lines[:most:most], fmt.Sprintf("and %d more", len(lines)-most))
	}
	return lines
}
