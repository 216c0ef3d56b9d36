// SPDX-License-Identifier: Apache-2.0

package cache

// This file defines how the values of a setting on two hosts must relate. The tables of
// packages ccf and setting give each row a AgreementRule, and package health applies it.

// A AgreementRule says how the values of a setting on two hosts must relate. Its text is sent to peers.
type AgreementRule string

// The rules.
const (
	NotCompared AgreementRule = ""       // each host may have its own value
	MustAgree   AgreementRule = "agree"  // all hosts need the same value
	MustDiffer  AgreementRule = "differ" // the value identifies a host, so no two machines may have the same one
	// MayDiffer is for a setting whose values may differ without changing any reply. A difference gets a
	// remark, because it is often unintended.
	MayDiffer AgreementRule = "harmless"
	// AllOrNone is for a port. Its number is free, but it must be open on all hosts or on none.
	AllOrNone AgreementRule = "all-or-none"
	// MustMeet is for a key with which nodes find each other. Different values are a mistake only if they
	// keep the nodes apart, because a node can also be found through a list of peers.
	MustMeet AgreementRule = "meet"
)

// IsBrokenBy reports whether the values of two hosts must be reported. An unknown rule,
// which a newer peer may send, is never broken.
func (r AgreementRule) IsBrokenBy(a, b string) bool {
	switch r {
	case MustAgree, MayDiffer:
		return a != b
	case MustDiffer:
		return a == b && a != ""
	case AllOrNone:
		return (a == "0") != (b == "0")
	}
	return false
}
