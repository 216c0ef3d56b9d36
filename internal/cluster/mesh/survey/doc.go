// SPDX-License-Identifier: Apache-2.0

// Package survey inspects the members of a mesh: whether their replicas are equal (Verify), what they
// hold of a key (Explain), which of them reach each other (Survey), and their history. It changes no data.
//
// # Inspection
//
// The frames are for diagnosis by people: a look asks what a peer holds. A sum is
// answered with a sketch if it differs. find takes words decoded from a sketch and returns
// their keys. keys returns what is known of each key. settle is answered once everything
// written before at the peer is acknowledged by all its linked peers, or with an error after
// settleTimeout. survey makes the peer send to its group, listen and dial for a moment, or
// forward the request to the member that it names. At most maxPending requests per link are
// processed at once; others are refused. history carries a request and a response of package
// history; a peer that does not know this kind answers with an error, and the link stays up.
package survey
