// SPDX-License-Identifier: Apache-2.0

package cache

import "time"

// A Resolution lists the stored keys that a text typed by a person may refer to in a region. See
// node.Node.Resolve.
type Resolution struct {
	// Keys is never empty. A read tries them in order, a put writes the first, and a removal removes all.
	// An update writes the first and removes the others.
	Keys []string
	// Groups lists whole groups that a removal or an update also removes, because Open-Xchange does
	// so for this key.
	Groups []string
	// Java is the number of connected Java nodes that share the region, and JavaDown the number of unconnected ones.
	Java, JavaDown int
	// Unmatched explains why removing Keys cannot have the intended effect. It is "" if no problem
	// is known.
	Unmatched string
	// Uncertain is set with Unmatched if the removal may still have the intended effect, but the
	// form of the region's keys is not known.
	Uncertain bool
}

// A JavaRemoval is a removal that a Java node has sent.
type JavaRemoval struct {
	KeyName
	From string    `json:"from"` // the IP address of the node
	At   time.Time `json:"at"`
}
