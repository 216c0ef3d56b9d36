// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"strings"
)

// checkObserver reports settings that contradict ListenOnly: an observer sends
// announcements and nothing else.
func (r *reader) checkObserver(b *block, l *Lateral) {
	if !l.ListenOnly {
		return
	}
	if l.Bridge {
		r.reportKey(b, Error, "ListenOnly", "ListenOnly=true with Bridge=true", "a bridge sends changes to Java nodes, and an observer sends none",
			"remove one of the two lines: let another node be the bridge")
	}
	if !l.Receive {
		r.reportKey(b, Error, "ListenOnly", "ListenOnly=true with Receive=false", "an observer needs a listener to receive changes",
			"remove "+b.prefix+".Receive=false")
	}
	if l.Secured() && !l.AllowUnauthenticatedJCS {
		r.reportKey(b, Error, "ListenOnly", "ListenOnly=true with a cluster secret", "Java nodes cannot authenticate, so all would be refused",
			"add "+b.prefix+".AllowUnauthenticatedJCS=true, or remove the secret from this endpoint, which sends no changes")
	}
	if l.IssueRemoveOnPut {
		r.reportKey(b, Note, "IssueRemoveOnPut", "IssueRemoveOnPut=true together with ListenOnly=true", "an observer never writes", "keep it if the Java nodes have it, or remove it")
	}
	if n := len(l.TcpServers) + len(l.DnsPeers); n > 0 {
		name := "TcpServers"
		if len(l.TcpServers) == 0 {
			name = "DnsPeers"
		}
		r.reportKey(b, Warning, name, "peers are listed together with ListenOnly=true", "an observer only accepts connections",
			"list this node in the TcpServers of the Java nodes, or enable discovery; and remove the line here")
	}
	if !l.UdpDiscoveryEnabled {
		r.reportKey(b, Warning, "ListenOnly", "ListenOnly=true without discovery", "only nodes that list this one in TcpServers send to it",
			"list it there, or write "+b.prefix+".UdpDiscoveryEnabled=true")
	}
}

// checkObserved rejects a region that has both a ListenOnly endpoint and another endpoint.
func (r *reader) checkObserved() {
	for _, g := range append([]Region{r.c.Default}, r.c.Regions...) {
		var observer string
		for _, name := range g.Auxiliaries {
			if a, ok := r.c.Auxiliary(name); ok && a.Lateral != nil && a.Lateral.ListenOnly {
				observer = name
			}
		}
		var others []string
		for _, name := range g.Auxiliaries {
			if a, ok := r.c.Auxiliary(name); ok && a.Lateral != nil && name != observer {
				others = append(others, printable(name))
			}
		}
		if observer == "" || len(others) == 0 {
			continue
		}
		r.report(Error, entry{key: regionKey(g), pos: g.Where}, fmt.Sprintf("%s, which only listens, together with %s", printable(observer), strings.Join(others, ", ")),
			"changes from other peers would mix with the observed cluster's data", "list only one of them, or declare the region in another service")
	}
}
