// SPDX-License-Identifier: Apache-2.0

package ccf

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// readPeerList reads TcpServers and reports its problems. If JCS would drop the auxiliary because
// of the list, it is dropped here too, with a warning.
func (r *reader) readPeerList(b *block, k *key, e entry) []string {
	g, raw := b.gen, e.value
	if b.native {
		g, raw = g4, strings.Join(withPort(splitList(raw), r.listenerPort(b)), ",")
	}
	peers, said := readServers(g, raw)
	for _, t := range said {
		b.failed = append(b.failed, k)
		switch {
		case b.native || strings.Count(raw, ",") >= maxServers:
			r.report(Error, e, t.saw, "", t.do)
			continue
		case t.severity == Error:
			t.why += "; its regions run without this auxiliary, as in JCS " + g.String()
			t.severity, b.dropped = Warning, true
		}
		if saw, do := typingError(e.value); saw != "" {
			r.fs.explain(e.pos, r.fs.addCoded(CodeUnreadablePeer, t.severity, e.pos, e.key, "peer list: "+saw, t.why, do))
		} else {
			r.fs.addCoded(t.code, t.severity, e.pos, e.key, t.saw, t.why, t.do)
		}
	}
	return peers
}

// listenerPort returns the port of the built-in endpoint. It reads the raw lines, because
// TcpListenerPort may come after the peer list that needs it.
func (r *reader) listenerPort(b *block) string {
	k := must(scopeLateral, "TcpListenerPort")
	for _, e := range slices.Backward(r.groups[b.prefix].lines) {
		if !strings.EqualFold(classifyKey(e.key).attr, k.name()) {
			continue
		}
		if port, bad := readOwn(k, &k.spell[0], e.value); bad == nil {
			return fmt.Sprint(port)
		}
	}
	return strconv.Itoa(builtinPort)
}

// withPort adds port to each peer that is given as an address or host name without one. It modifies
// peers in place.
func withPort(peers []string, port string) []string {
	for i, peer := range peers {
		if _, bad := readServer(g4, peer); bad == nil {
			continue
		}
		host := strings.TrimSuffix(strings.TrimPrefix(peer, "["), "]")
		_, err := netip.ParseAddr(host)
		isName := hostName.MatchString(peer) && strings.Trim(peer, "0123456789.-") != "" && peer[0] != '_' // _ begins an SRV record
		if (err == nil || isName) && port != "0" {
			peers[i] = net.JoinHostPort(host, port)
		}
	}
	return peers
}

// A listProblem is a problem of a list of peers, with the code of its finding.
type listProblem struct {
	problem
	code string
}

// readServers parses a TcpServers list as JCS generation g does. It returns the peers that g would
// reach, as host:port (IPv6 in brackets), and the problems with the other entries.
//
// JCS 1.3 and 2 split at commas only, so a blank becomes part of the host or port. Their host ends
// at the first colon. JCS 3 and 4 drop blanks around commas, but not at the end of the line. Their
// host ends at the last colon.
func readServers(g gen, raw string) (peers []string, said []listProblem) {
	if javaTrim(raw) == "" {
		return nil, nil
	}
	if trail := strings.TrimRight(raw, " \t\f"); trail != raw {
		t := problem{"a blank at the end of the line", "JCS 1.3 never reaches the last peer of the list", "remove the blank", Warning}
		if g != g13 {
			t.why = "the last port cannot be read"
			t.severity = Error
		}
		said = append(said, listProblem{problem: t})
	}
	list := strings.Split(raw, ",")
	if len(list) > maxServers {
		said = append(said, listProblem{problem: problem{fmt.Sprintf("%d peers", len(list)), "the limit is 1000", "list only a few; the other peers are found through them", Error}})
		list = list[:maxServers]
	}
	for i, item := range list {
		if g&g3to4 != 0 {
			item = strings.Trim(item, " \t\f")
		}
		if item == "" {
			continue
		}
		if last := i == len(list)-1; last && g&g13to2 != 0 && strings.TrimRight(item, " \t\f") != item {
			continue // the trailing blank was reported before the loop
		}
		peer, bad := readServer(g, item)
		if bad != nil {
			said = append(said, listProblem{*bad, CodeUnreadablePeer})
			continue
		}
		peers = append(peers, peer)
	}
	return peers, said
}

// readServer parses one peer and returns it as host:port. An invalid port is an Error in JCS 2 and
// later, because those drop the whole auxiliary. Any other problem is a Warning, because only that
// peer is lost.
func readServer(g gen, item string) (string, *problem) {
	lost := func(why, do string) (string, *problem) {
		return "", &problem{fmt.Sprintf("peer %s", quote(item)), why, do, Warning}
	}
	// Recognize common mistakes first, to give specific advice.
	if javaTrim(item) != item {
		return lost(fmt.Sprintf("JCS %s makes the blank part of the host, and never reaches it", g), "remove the blanks around the comma")
	}
	if strings.Contains(item, "://") {
		return lost("a URL is not a peer address, so it is never dialled", "write host:port without a scheme")
	}
	if strings.ContainsAny(item, "; \t|") {
		return lost("JCS splits the list at commas only, so this is never dialled", "separate peers by commas, without blanks")
	}
	// Split host and port at the colon that this generation uses.
	cut := strings.LastIndexByte(item, ':')
	if g&g13to2 != 0 {
		cut = strings.IndexByte(item, ':')
	}
	if cut >= 0 && strings.Count(item, ":") > 1 && g&g13to2 != 0 {
		return lost(fmt.Sprintf("JCS %s reads the host up to the first colon: it does not support IPv6", g), "write a host name or an IPv4 address")
	}
	host, text := item[:max(cut, 0)], item[cut+1:]
	port, err := strconv.ParseUint(text, 10, 16)
	if cut <= 0 || err != nil || port == 0 {
		peer, t := lost("it is not host:port", "write host:port with a port from 1 to 65535")
		if g != g13 {
			t.severity = Error
		}
		return peer, t
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	if strings.ContainsRune(host, ':') {
		if _, err := netip.ParseAddr(host); err != nil {
			return lost(fmt.Sprintf("%s is not an IPv6 address", quote(host)), "write [address]:port")
		}
	}
	if host == "" || strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return lost("the host name is invalid", "write host:port")
	}
	return net.JoinHostPort(host, strconv.FormatUint(port, 10)), nil
}

var hostName = regexp.MustCompile(`^[\w.-]{1,253}$`)

// hostProblem says why a text is neither an IP address nor a host name, or
// returns "".
func hostProblem(host string) string {
	if _, err := netip.ParseAddr(host); err == nil || host == "" || hostName.MatchString(host) {
		return ""
	}
	switch _, _, err := net.SplitHostPort(host); {
	case strings.Contains(host, "://"):
		return "is a URL"
	case strings.Contains(host, "/"):
		return "has a network mask"
	case err == nil:
		return "has a port"
	}
	return "is not one address or host name"
}
