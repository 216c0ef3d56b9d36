// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"bytes"
	"encoding/json"
	"slices"
)

// nftTable is one table of nft -j list ruleset.
type nftTable struct {
	base []nftChain // the base chains, where packets enter the table
	all  ruleTable
}

// An nftObject is a chain or a rule of nft -j list ruleset.
type nftObject struct {
	Chain *nftChain
	Rule  *struct {
		Family, Table, Chain string
		Expr                 []map[string]json.RawMessage
	}
}

// nftObjects parses the output of nft -j list ruleset. It returns nil if the output is not valid.
func nftObjects(ruleset string) []nftObject {
	var text struct{ Nftables []nftObject }
	if json.Unmarshal([]byte(ruleset), &text) != nil {
		return nil
	}
	return text.Nftables
}

// nftRules parses a ruleset into its tables, keyed by family and name, such as "inet fw".
func nftRules(ruleset string) map[string]*nftTable {
	tables := map[string]*nftTable{}
	at := func(name string) *nftTable {
		if tables[name] == nil {
			tables[name] = &nftTable{all: ruleTable{}}
		}
		return tables[name]
	}
	for _, n := range nftObjects(ruleset) {
		switch {
		case n.Chain != nil && n.Chain.Hook != "":
			t := at(n.Chain.Family + " " + n.Chain.Table)
			t.base = append(t.base, *n.Chain)
		case n.Rule != nil:
			t := at(n.Rule.Family + " " + n.Rule.Table)
			t.all[n.Rule.Chain] = append(t.all[n.Rule.Chain], expandNftRule(n.Rule.Expr)...)
		}
	}
	return tables
}

// expandNftRule parses one nftables rule. A rule with an inline verdict map (vmap) is expanded into
// one rule per map element. The contents of a named map are unknown, so such a rule may or may not
// match.
func expandNftRule(exprs []map[string]json.RawMessage) (out []filterRule) {
	var m struct {
		Key  json.RawMessage
		Data struct{ Set [][2]json.RawMessage }
	}
	at := slices.IndexFunc(exprs, func(e map[string]json.RawMessage) bool { return e["vmap"] != nil })
	if at < 0 || json.Unmarshal(exprs[at]["vmap"], &m) != nil || len(m.Data.Set) == 0 {
		return []filterRule{nftRule(exprs)}
	}
	for _, element := range m.Data.Set[:min(len(m.Data.Set), maxRules)] {
		match, err := json.Marshal(map[string]any{"op": "==", "left": m.Key, "right": element[0]})
		var does map[string]json.RawMessage
		if err != nil || json.Unmarshal(element[1], &does) != nil {
			return []filterRule{nftRule(exprs)}
		}
		one := slices.Concat(exprs[:at], []map[string]json.RawMessage{{"match": match}}, exprs[at+1:], []map[string]json.RawMessage{does})
		out = append(out, nftRule(one))
	}
	return out
}

// transports lists the transport protocols. A rule that tests a header field of one protocol, such
// as "udp sport", cannot match a packet of another protocol.
var transports = []string{"tcp", "udp", "udplite", "sctp", "dccp", "icmp", "icmpv6", "igmp", "esp", "ah", "comp"}

// nftRule converts the expressions of one nftables rule into a filterRule.
func nftRule(exprs []map[string]json.RawMessage) filterRule {
	r := filterRule{matches: func(probePacket) ruleMatch { return matchYes }}
	for _, e := range exprs {
		for name, value := range e {
			switch name {
			case "accept", "drop", "return":
				r.action = name
			case "reject":
				r.action = "drop"
			case "jump", "goto":
				var to struct{ Target string }
				_ = json.Unmarshal(value, &to) // on error, the rule has no action
				r.action, r.isGoto = to.Target, name == "goto"
			case "counter", "log", "comment":
			default:
				// Any other expression is a condition. Only comparisons can be evaluated.
				q := func(probePacket) ruleMatch { return matchMaybe }
				if name == "match" {
					q = nftMatch(value)
				}
				r.require(q)
			}
		}
	}
	if hasExpr(exprs, "vmap") {
		// The verdict of a named map is unknown, so the rule's condition is matchMaybe. Treat it as
		// possibly accepting the packet, so that a later drop rule is not reported as certain.
		r.action = "accept"
	}
	return r
}

func hasExpr(exprs []map[string]json.RawMessage, name string) bool {
	return slices.ContainsFunc(exprs, func(e map[string]json.RawMessage) bool { return e[name] != nil })
}

// nftMatch converts an nftables match expression into a condition. A comparison that it does not
// understand yields matchMaybe.
func nftMatch(text json.RawMessage) func(k probePacket) ruleMatch {
	var m struct {
		Op   string
		Left struct {
			Meta    struct{ Key string }
			Payload struct{ Protocol, Field string }
			CT      struct{ Key string }
		}
		Right json.RawMessage
	}
	unknown := func(probePacket) ruleMatch { return matchMaybe }
	// Named sets, network prefixes and elements with a timeout cannot be evaluated.
	for _, form := range []string{`"@`, `"elem"`, `"prefix"`} {
		if bytes.Contains(text, []byte(form)) {
			return unknown
		}
	}
	if json.Unmarshal(text, &m) != nil || m.Op != "==" && m.Op != "in" && m.Op != "!=" {
		return unknown
	}
	// The function not inverts matchYes and matchNo if the operator is "!=".
	not := func(a ruleMatch) ruleMatch {
		if m.Op == "!=" && a != matchMaybe {
			return matchYes - a
		}
		return a
	}
	switch {
	case m.Left.Meta.Key == "iifname" || m.Left.Meta.Key == "iif":
		return func(k probePacket) ruleMatch {
			if k.dev == "" {
				return matchMaybe
			}
			return not(matchIf(nftContains(m.Right, k.dev, -1)))
		}
	case m.Left.Meta.Key == "l4proto":
		return func(k probePacket) ruleMatch { return not(matchIf(nftContains(m.Right, k.proto, -1))) }
	case m.Left.CT.Key == "state":
		return func(probePacket) ruleMatch { return not(matchIf(nftContains(m.Right, "new", -1))) }
	case m.Left.Payload.Field == "dport" && m.Left.Payload.Protocol != "th":
		return func(k probePacket) ruleMatch {
			if m.Left.Payload.Protocol != k.proto {
				return matchNo
			}
			return not(matchIf(nftContains(m.Right, "", int(k.port))))
		}
	case m.Left.Payload.Field == "dport":
		return func(k probePacket) ruleMatch { return not(matchIf(nftContains(m.Right, "", int(k.port)))) }
	case slices.Contains(transports, m.Left.Payload.Protocol):
		return func(k probePacket) ruleMatch { return min(matchMaybe, matchIf(m.Left.Payload.Protocol == k.proto)) }
	// The field "protocol" exists only in IPv4, and "nexthdr" only in IPv6. The packet could be of
	// either version, so a match is never certain.
	case m.Left.Payload.Field == "protocol" || m.Left.Payload.Field == "nexthdr":
		return func(k probePacket) ruleMatch { return min(matchMaybe, not(matchIf(nftContains(m.Right, k.proto, -1)))) }
	}
	return unknown
}

// nftContains reports whether the right-hand side of a comparison equals or contains word or
// number. That side may be a single value, a list, a set or a range. Pass "" or -1 for the argument
// that does not apply.
func nftContains(right json.RawMessage, word string, number int) bool {
	var one string
	var n int
	var list []json.RawMessage
	var form struct{ Set, Range []json.RawMessage }
	switch right = bytes.TrimSpace(right); {
	case json.Unmarshal(right, &one) == nil:
		return word != "" && one == word
	case json.Unmarshal(right, &n) == nil:
		return n == number
	case json.Unmarshal(right, &list) == nil:
	case json.Unmarshal(right, &form) == nil && len(form.Range) == 2:
		var lo, hi int
		return json.Unmarshal(form.Range[0], &lo) == nil && json.Unmarshal(form.Range[1], &hi) == nil && number >= lo && number <= hi
	default:
		list = form.Set
	}
	return slices.ContainsFunc(list, func(item json.RawMessage) bool { return nftContains(item, word, number) })
}
