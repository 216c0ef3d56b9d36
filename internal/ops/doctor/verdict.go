// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"
	"strconv"
	"strings"
)

// What a packet filter does with a new connection can often be told from its
// rules. Where a rule asks for something that is not known here, such as the
// source, nothing is claimed.

// A filterVerdict is what becomes of a packet, as far as it can be told.
type filterVerdict int

const (
	verdictUnknown     filterVerdict = iota // a rule decides by what is not known here
	verdictAccept                           // accepted
	verdictDrop                             // verdictDrop or rejected
	verdictFallThrough                      // no rule of the chain decides
	verdictMayDrop                          // dropped, or no rule decides
)

// An ruleMatch is whether a rule is about a packet.
type ruleMatch int

const (
	matchNo ruleMatch = iota
	matchMaybe
	matchYes
)

// A probePacket is the first packet of a connection to this host.
type probePacket struct {
	dev   string // it comes in by; "" is not known
	proto string // tcp, udp
	port  uint16
}

// A filterRule is one of a chain: what it asks of a packet, and what it does then.
type filterRule struct {
	matches func(k probePacket) ruleMatch
	action  string // accept, drop, return, "" for nothing, else the chain to jump to
	isGoto  bool   // and not to come back from (goto)
}

// A ruleTable is one table: chains by name.
type ruleTable map[string][]filterRule

// maxJumps bounds how deep chains call each other, and maxRules how many rules
// are looked at in all.
const (
	maxJumps = 16
	maxRules = 100_000
)

// evaluate follows a packet through a chain; policy is what becomes of it at the end.
func (t ruleTable) evaluate(chain, policy string, k probePacket) filterVerdict {
	left := maxRules
	v := t.walkChain(chain, k, 0, &left)
	switch {
	case policy == "drop" && (v == verdictFallThrough || v == verdictMayDrop):
		return verdictDrop
	case v == verdictFallThrough:
		return verdictAccept
	case v == verdictMayDrop:
		return verdictUnknown
	}
	return v
}

func (t ruleTable) walkChain(chain string, k probePacket, depth int, left *int) filterVerdict {
	if depth > maxJumps {
		return verdictUnknown
	}
	var perhaps []filterVerdict // of rules that may have decided before
	final := func(v filterVerdict) filterVerdict {
		if slices.ContainsFunc(perhaps, func(p filterVerdict) bool { return p != v }) {
			return verdictUnknown
		}
		return v
	}
	for _, r := range t[chain] {
		if *left--; *left < 0 {
			return verdictUnknown
		}
		a := r.matches(k)
		if a == matchNo || r.action == "" {
			continue
		}
		v := verdictFallThrough
		switch r.action {
		case "accept":
			v = verdictAccept
		case "drop":
			v = verdictDrop
		case "return":
		default:
			v = t.walkChain(r.action, k, depth+1, left)
			if v == verdictFallThrough && !r.isGoto {
				continue
			}
			if v == verdictMayDrop {
				return verdictUnknown
			}
		}
		if v == verdictUnknown {
			return verdictUnknown
		}
		if a == matchYes {
			return final(v)
		}
		perhaps = append(perhaps, v)
	}
	if slices.Contains(perhaps, verdictAccept) || slices.Contains(perhaps, verdictFallThrough) {
		return verdictUnknown
	}
	if len(perhaps) > 0 {
		return verdictMayDrop
	}
	return verdictFallThrough
}

// require adds a question that a packet must meet as well.
func (r *filterRule) require(q func(probePacket) ruleMatch) {
	before := r.matches
	r.matches = func(k probePacket) ruleMatch { return min(before(k), q(k)) }
}

func matchIf(ok bool) ruleMatch {
	if ok {
		return matchYes
	}
	return matchNo
}

// iptablesRules reads what iptables -S prints, and the policy of INPUT.
func iptablesRules(text string) (t ruleTable, policy string) {
	t, policy = ruleTable{}, "accept"
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		switch {
		case len(f) == 3 && f[0] == "-P" && f[1] == "INPUT" && f[2] == "DROP":
			policy = "drop"
		case len(f) > 2 && f[0] == "-A":
			t[f[1]] = append(t[f[1]], iptablesRule(f[2:]))
		}
	}
	return t, policy
}

// iptablesRule reads the words behind -A CHAIN.
func iptablesRule(f []string) filterRule {
	r := filterRule{matches: func(probePacket) ruleMatch { return matchYes }}
	for i := 0; i < len(f); i++ {
		value := ""
		if i+1 < len(f) {
			value = f[i+1]
		}
		switch f[i] {
		case "-i":
			r.require(func(k probePacket) ruleMatch { return matchInterface(k, value) })
		case "-p":
			r.require(func(k probePacket) ruleMatch { return matchIf(value == k.proto || value == "all") })
		case "--dport", "--dports":
			r.require(func(k probePacket) ruleMatch { return matchIf(portIn(k.port, value)) })
		case "--tcp-flags": // FIN,SYN,RST,ACK SYN
			if i+2 < len(f) {
				syn := f[i+2] == "SYN"
				r.require(func(probePacket) ruleMatch { return matchIf(syn) })
			}
			i++
		case "--ctstate", "--state":
			r.require(func(probePacket) ruleMatch { return matchIf(slices.Contains(strings.Split(value, ","), "NEW")) })
		case "-m", "--comment", "--reject-with", "--log-prefix", "--log-level":
			if f[i] == "--comment" || f[i] == "--log-prefix" { // quoted texts have several words
				for strings.HasPrefix(value, `"`) && i+2 < len(f) && !strings.HasSuffix(f[i+1], `"`) {
					i++
				}
			}
		case "-j", "-g":
			r.isGoto = f[i] == "-g"
			r.action = map[string]string{"ACCEPT": "accept", "DROP": "drop", "REJECT": "drop", "RETURN": "return", "LOG": "", "NFLOG": ""}[value]
			if _, builtin := map[string]bool{"ACCEPT": true, "DROP": true, "REJECT": true, "RETURN": true, "LOG": true, "NFLOG": true}[value]; !builtin {
				r.action = value
			}
		default:
			r.require(func(probePacket) ruleMatch { return matchMaybe })
			continue // its value, if any, is one more word that is not known
		}
		i++
	}
	return r
}

func matchInterface(k probePacket, name string) ruleMatch {
	prefix, wild := strings.CutSuffix(name, "+")
	switch {
	case k.dev == "" && name != "lo":
		return matchMaybe
	case wild:
		return matchIf(strings.HasPrefix(k.dev, prefix))
	}
	return matchIf(k.dev == name)
}

// portIn reads 57462, 57460:57470, or several of these with commas.
func portIn(port uint16, list string) bool {
	for _, item := range strings.Split(list, ",") {
		from, to, ranged := strings.Cut(item, ":")
		lo, err1 := strconv.Atoi(from)
		hi, err2 := lo, error(nil)
		if ranged {
			hi, err2 = strconv.Atoi(to)
		}
		if err1 == nil && err2 == nil && int(port) >= lo && int(port) <= hi {
			return true
		}
	}
	return false
}
