// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"slices"
	"strconv"
	"strings"
)

// This file predicts from a packet filter's rules what it would do with a new connection. If the
// outcome depends on something unknown, such as the source address, the verdict is verdictUnknown
// rather than a guess.

// A filterVerdict is the predicted fate of a packet in a chain.
type filterVerdict int

const (
	verdictUnknown     filterVerdict = iota // the outcome depends on something unknown
	verdictAccept                           // accepted
	verdictDrop                             // dropped or rejected
	verdictFallThrough                      // no rule of the chain decides
	verdictMayDrop                          // dropped or falls through, depending on something unknown
)

// A ruleMatch says whether a rule matches a packet. The values are ordered so that min is a logical
// AND.
type ruleMatch int

const (
	matchNo ruleMatch = iota
	matchMaybe
	matchYes
)

// A probePacket describes the first packet of a hypothetical connection to this host.
type probePacket struct {
	dev   string // the incoming interface; "" if unknown
	proto string // tcp, udp
	port  uint16
	ipv6  bool
}

// A filterRule is one rule of a chain: a condition, and the action to take if a packet matches.
type filterRule struct {
	matches func(k probePacket) ruleMatch
	// action is "accept", "drop", "return", the name of a chain to jump to, or "" for no action.
	action string
	isGoto bool // the jump does not return to this chain
}

// A ruleTable maps the name of each chain in a table to its rules.
type ruleTable map[string][]filterRule

// maxJumps limits the depth of jumps between chains, and maxRules the total number of rules
// examined, so that evaluation ends even for a cyclic or huge ruleset.
const (
	maxJumps = 16
	maxRules = 100_000
)

// evaluate predicts the fate of the packet k in a base chain. policy is the chain's default action,
// which applies if no rule decides. The result is verdictAccept, verdictDrop or verdictUnknown.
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

// walkChain evaluates the rules of one chain in order, following jumps. It decrements *rulesLeft
// for each rule, and gives up with verdictUnknown when that budget is used up.
func (t ruleTable) walkChain(chain string, k probePacket, depth int, rulesLeft *int) filterVerdict {
	if depth > maxJumps {
		return verdictUnknown
	}
	// The slice perhaps holds the verdicts of earlier rules that may or may not have matched. A
	// later rule's verdict is certain only if all of those verdicts agree with it.
	var perhaps []filterVerdict
	final := func(v filterVerdict) filterVerdict {
		if slices.ContainsFunc(perhaps, func(p filterVerdict) bool { return p != v }) {
			return verdictUnknown
		}
		return v
	}
	for _, r := range t[chain] {
		if *rulesLeft--; *rulesLeft < 0 {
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
			// The action is a jump. If the target chain does not decide, evaluation continues here,
			// except after a goto.
			v = t.walkChain(r.action, k, depth+1, rulesLeft)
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
	// No rule matched for certain, so the outcome depends on the rules that may have matched.
	if slices.Contains(perhaps, verdictAccept) || slices.Contains(perhaps, verdictFallThrough) {
		return verdictUnknown
	}
	if len(perhaps) > 0 {
		return verdictMayDrop
	}
	return verdictFallThrough
}

// require adds a condition that a packet must meet, in addition to the rule's existing conditions.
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

// iptablesRules parses the output of iptables -S. It returns the rules, and the policy of the INPUT
// chain.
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

// iptablesRule parses the arguments that follow "-A CHAIN".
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
		case "--tcp-flags": // a mask and the flags to be set: FIN,SYN,RST,ACK SYN
			if i+2 < len(f) {
				syn := f[i+2] == "SYN"
				r.require(func(probePacket) ruleMatch { return matchIf(syn) })
			}
			i++
		case "--ctstate", "--state":
			r.require(func(probePacket) ruleMatch { return matchIf(slices.Contains(strings.Split(value, ","), "NEW")) })
		case "-m", "--comment", "--reject-with", "--log-prefix", "--log-level":
			if f[i] == "--comment" || f[i] == "--log-prefix" { // skip the remaining words of a quoted text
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
			// An unknown option may or may not match.
			r.require(func(probePacket) ruleMatch { return matchMaybe })
			continue // its value, if any, is handled as another unknown word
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

// portIn reports whether port is in list, a comma-separated list of ports (57462) and ranges
// (57460:57470).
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
