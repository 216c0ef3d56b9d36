// SPDX-License-Identifier: Apache-2.0

// Package agreement defines how the values of a setting on two hosts must relate. The tables of
// packages ccf and setting give each row a Rule, and package health applies it.
package agreement

// A Rule says how the values of a setting on two hosts must relate. Its text is sent to peers.
type Rule string

// The rules.
const (
	Free   Rule = ""       // each host may have its own value
	Agree  Rule = "agree"  // all hosts need the same value
	Differ Rule = "differ" // the value identifies a host, so no two machines may have the same one
	// Harmless is for a setting whose values may differ without changing any reply. A difference gets a
	// remark, because it is often unintended.
	Harmless Rule = "harmless"
	// AllOrNone is for a port. Its number is free, but it must be open on all hosts or on none.
	AllOrNone Rule = "all-or-none"
	// Meet is for a key with which nodes find each other. Different values are a mistake only if they
	// keep the nodes apart, because a node can also be found through a list of peers.
	Meet Rule = "meet"
)

// IsBrokenBy reports whether the values of two hosts must be reported. An unknown rule,
// which a newer peer may send, is never broken.
func (r Rule) IsBrokenBy(a, b string) bool {
	switch r {
	case Agree, Harmless:
		return a != b
	case Differ:
		return a == b && a != ""
	case AllOrNone:
		return (a == "0") != (b == "0")
	}
	return false
}
