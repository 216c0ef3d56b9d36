// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// The verdict is accept or drop only if the iptables rules are conclusive, and otherwise unknown.
func TestIptablesVerdict(t *testing.T) {
	for _, c := range []struct {
		rules string
		want  filterVerdict
	}{
		{"", verdictAccept},
		{"-P INPUT DROP", verdictDrop},
		{"-P INPUT DROP\n-A INPUT -i lo -j ACCEPT\n-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT\n-A INPUT -p icmp -j ACCEPT\n-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT", verdictDrop},
		{"-P INPUT DROP\n-A INPUT -p tcp -m tcp --dport 57460:57470 -j ACCEPT", verdictAccept},
		{"-P INPUT DROP\n-A INPUT -p tcp -m multiport --dports 22,57462 -j ACCEPT", verdictAccept},
		{"-P INPUT DROP\n-A INPUT -s 10.0.0.0/8 -j ACCEPT", verdictUnknown},
		{"-P INPUT DROP\n-A INPUT -s 10.0.0.0/8 -j DROP", verdictDrop},
		{"-P INPUT DROP\n-A INPUT -i eth+ -j ACCEPT", verdictAccept},
		{"-A INPUT -s 10.0.0.0/8 -j DROP", verdictUnknown},
		{"-A INPUT ! -s 10.0.0.0/8 -p udp -j DROP", verdictAccept},
		{"-A INPUT -s 10.0.0.0/8 -j ACCEPT\n-A INPUT -p tcp -j REJECT --reject-with tcp-reset", verdictUnknown},
		{"-A INPUT -p tcp -m tcp --dport 57462 --tcp-flags FIN,SYN,RST,ACK SYN -j DROP", verdictDrop},
		{"-A INPUT -p tcp -m state --state NEW -j LOG --log-prefix \"a b\"\n-A INPUT -p tcp -m comment --comment \"no more of that\" -j DROP", verdictDrop},
		{"-N more\n-A INPUT -j more\n-A INPUT -j DROP\n-A more -p tcp -m tcp --dport 57462 -j ACCEPT", verdictAccept},
		{"-N more\n-A INPUT -j more\n-A INPUT -j DROP\n-A more -p tcp -m tcp --dport 57462 -j RETURN\n-A more -j ACCEPT", verdictDrop},
		{"-N more\n-A INPUT -g more\n-A INPUT -j DROP\n-A more -p udp -j ACCEPT", verdictAccept},
		{"-N a\n-A INPUT -j a\n-A a -j a", verdictUnknown},
		{"-A INPUT -j a\n" + strings.Repeat("-A a -j a\n", 100), verdictUnknown},
		{"-A INPUT -m physdev --physdev-in eth0 -j DROP", verdictUnknown},
		{"-A INPUT -i", verdictAccept},
	} {
		rules, policy := iptablesRules(c.rules)
		if got := rules.evaluate("INPUT", policy, probePacket{dev: "eth0", proto: "tcp", port: 57462}); got != c.want {
			t.Errorf("%q: %d, want %d", c.rules, got, c.want)
		}
	}
}

func TestNftVerdict(t *testing.T) {
	const head = `{"nftables": [{"chain": {"family": "inet", "table": "fw", "name": "in", "type": "filter", "hook": "input", "prio": 0, "policy": "drop"}}`
	rule := func(chain string, exprs ...string) string {
		return `, {"rule": {"family": "inet", "table": "fw", "chain": "` + chain + `", "expr": [` + strings.Join(exprs, ", ") + `]}}`
	}
	match := func(left, op, right string) string {
		return `{"match": {"op": "` + op + `", "left": {` + left + `}, "right": ` + right + `}}`
	}
	const iif, dport, state, proto = `"meta": {"key": "iifname"}`, `"payload": {"protocol": "tcp", "field": "dport"}`, `"ct": {"key": "state"}`, `"meta": {"key": "l4proto"}`
	const accept, drop = `{"accept": null}`, `{"drop": null}`
	for _, c := range []struct {
		name, rules string
		out         bool // the packet is certainly dropped
	}{
		{"policy", "", true},
		{"others are let in", rule("in", match(iif, "==", `"lo"`), accept) + rule("in", match(state, "in", `["established", "related"]`), accept) + rule("in", match(dport, "==", "22"), accept), true},
		{"port", rule("in", match(dport, "==", "57462"), `{"counter": {}}`, accept), false},
		{"set", rule("in", match(dport, "==", `{"set": [22, {"range": [57460, 57470]}]}`), accept), false},
		{"set without it", rule("in", match(dport, "==", `{"set": [22, {"range": [1, 1024]}]}`), accept), true},
		{"named set", rule("in", match(dport, "==", `"@open"`), accept), false},
		{"source", rule("in", match(`"payload": {"protocol": "ip", "field": "saddr"}`, "==", `{"prefix": {"addr": "10.0.0.0", "len": 8}}`), accept), false},
		{"all but that port", rule("in", match(dport, "!=", "22"), accept), false},
		{"all but ours", rule("in", match(dport, "!=", "57462"), accept), true},
		{"protocol", rule("in", match(proto, "==", `"udp"`), accept), true},
		{"jump", rule("in", `{"jump": {"target": "more"}}`) + rule("more", match(dport, "==", "57462"), accept), false},
		{"jump that ends", rule("in", `{"goto": {"target": "more"}}`) + rule("in", accept) + rule("more", `{"reject": {"type": "icmp"}}`), true},
		{"map", rule("in", `{"vmap": {"key": {"meta": {"key": "iifname"}}, "data": "@zones"}}`), false},
		{"extension", rule("in", `{"xt": null}`, accept), false},
		{"fields of other protocols", rule("in", match(`"payload": {"protocol": "icmp", "field": "type"}`, "==", `"echo-request"`), accept) + rule("in", match(`"payload": {"protocol": "icmpv6", "field": "type"}`, "==", `"echo-request"`), accept) +
			rule("in", match(`"payload": {"protocol": "ip", "field": "protocol"}`, "==", `"icmp"`), accept) + rule("in", match(`"payload": {"protocol": "ip6", "field": "nexthdr"}`, "==", `"ipv6-icmp"`), accept), true},
		{"a field of ours", rule("in", match(`"payload": {"protocol": "tcp", "field": "sport"}`, "==", "22"), accept), false},
		{"our protocol", rule("in", match(`"payload": {"protocol": "ip", "field": "protocol"}`, "==", `"tcp"`), accept), false},
		{"map of states", rule("in", `{"vmap": {"key": {"ct": {"key": "state"}}, "data": {"set": [["established", {"accept": null}], ["invalid", {"drop": null}]]}}}`), true},
		{"map of ports", rule("in", `{"vmap": {"key": {"payload": {"protocol": "tcp", "field": "dport"}}, "data": {"set": [[22, {"accept": null}], [57462, {"jump": {"target": "more"}}]]}}}`) + rule("more", accept), false},
		{"map of pairs", rule("in", `{"vmap": {"key": {"concat": []}, "data": {"set": [[{"concat": []}, {"accept": null}]]}}}`), false},
		{"no JSON", `, {"rule": {"family": "inet", "table": "fw", "chain": "in", "expr": [{"match": 3}, {"accept": null}]}}`, false},
	} {
		f := packetFilters{nftRuleset: head + c.rules + "]}"}
		where, got := f.evaluate(probePacket{dev: "eth0", proto: "tcp", port: 57462})
		if (got == verdictDrop) != c.out || got == verdictAccept != (where == "") {
			t.Errorf("%s: %d by %q, want kept out: %v", c.name, got, where, c.out)
		}
	}
	if where, v := (packetFilters{nftRuleset: "{"}).evaluate(probePacket{}); v != verdictAccept || where != "" {
		t.Error("a truncated ruleset blocks the packet, want accept")
	}
}

// Whatever the packet filters print, nothing panics.
func FuzzVerdict(f *testing.F) {
	f.Add("-P INPUT DROP\n-A INPUT -i eth0 ! -p tcp --dport 1:2,3 -j more\n-A more -g INPUT", ruleset)
	f.Add("-A INPUT --tcp-flags\n-A INPUT -m", `{"nftables": [{"rule": {"expr": [{"match": {"op": "in", "right": {"range": [1]}}}]}}]}`)
	f.Fuzz(func(t *testing.T, list, nft string) {
		packetFilters{iptablesList: list, nftRuleset: nft}.evaluate(probePacket{dev: "eth0", proto: "tcp", port: 1})
	})
}

func TestFiltersOfThePeersIPVersionApply(t *testing.T) {
	const nft6 = `{"nftables": [{"chain": {"family": "ip6", "table": "fw", "name": "in", "hook": "input", "type": "filter", "policy": "drop"}}]}`
	v4, v6 := peerSource{net: netip.MustParsePrefix("10.0.0.2/32")}, peerSource{net: netip.MustParsePrefix("fd00::2/128")}
	drops4, drops6 := packetFilters{iptablesList: "-P INPUT DROP"}, packetFilters{ip6tablesList: "-P INPUT DROP"}
	for name, c := range map[string]struct {
		filters        packetFilters
		peers, blocked []peerSource
		where          string
	}{
		"ip6tables":          {drops6, []peerSource{v4, v6}, []peerSource{v6}, "ip6tables, chain INPUT"},
		"nftables":           {packetFilters{nftRuleset: nft6}, []peerSource{v6}, []peerSource{v6}, "nftables, chain in of table ip6 fw"},
		"only IPv4 peers":    {filters: drops6, peers: []peerSource{v4}},
		"only IPv6 peers":    {filters: drops4, peers: []peerSource{v6}},
		"no peers are known": {filters: drops4, where: "iptables, chain INPUT"},
	} {
		where, _, blocked := c.filters.evaluateForPeers(probePacket{proto: "tcp", port: 7462}, netip.Addr{}, c.peers)
		if where != c.where || !slices.Equal(blocked, c.blocked) {
			t.Errorf("%s: %q blocks %v, want %q and %v", name, where, blocked, c.where, c.blocked)
		}
	}
}
