// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"fmt"
	"slices"
)

// This file decides which Valkey servers are the masters when Sentinels or the nodes of a
// Cluster disagree. It does no I/O.
//
// Each failover gives the new master a higher configuration epoch. A machine that was off or
// partitioned during a failover keeps reporting the old master with the old epoch, and that server
// keeps answering with outdated keys. So the highest epoch wins, for each slot separately. The
// caller passes in the previous result, because the outdated machine may be the only one to answer.

// A ClaimsReport is the answer of one Sentinel, or of one node of a Cluster.
type ClaimsReport struct {
	From   string // the address that was asked
	Claims Claims
	// Unreached lists the addresses of the masters that have not answered the sender's ping.
	Unreached []string

	Sentinels int // how many Sentinels monitor the master, as far as the sender knows

	// These fields are set only in a Cluster.
	Self   string            // the sender's ID
	Epochs map[string]uint64 // by node ID; a replica has the epoch of its master
	Nodes  []string          // the addresses of the masters and their replicas
}

// Knows reports whether the sender is in the same Cluster as one of the given masters. Epochs of
// different Clusters cannot be compared.
func (r *ClaimsReport) Knows(masters Claims) bool {
	return slices.ContainsFunc(masters, func(c Claim) bool {
		_, listed := r.Epochs[c.Node]
		return listed
	})
}

// A claimsVerdict is the result of comparing reports with each other, and with the masters that were known before.
type claimsVerdict struct {
	Newest   Claims // the masters with the highest epochs
	Reported Claims // the masters according to the reports alone
	// Conflict is not nil if Reported would replace a known master by a server without a higher epoch.
	// Either all reports are outdated, or Valkey has been set up again.
	Conflict error
	// IsTie means that there is a conflict, but only between equal epochs. They say nothing about
	// which server is newer: SENTINEL MONITOR, for example, always starts at 0.
	IsTie bool
}

// resolveClaims chooses the master of each slot. A slot that is in no report keeps its known master.
func resolveClaims(known Claims, reports []ClaimsReport) (v claimsVerdict) {
	lists, byNode := []Claims{known}, map[string]*ClaimsReport{}
	for i, r := range reports {
		lists = append(lists, r.Claims)
		if r.Self != "" {
			byNode[r.Self] = &reports[i]
		}
	}
	eachSegment(lists, func(first, last int) {
		previous := known.At(first)
		reported := cmp.Or(electMaster(first, previous, reports, byNode), previous)
		newest := reported
		isTie := previous.Epoch == reported.Epoch && previous.isOtherServer(reported)
		if (previous.Epoch > reported.Epoch || isTie) && !hasDisclaimed(previous, first, byNode) {
			newest = previous
		}
		if newest.Addr != reported.Addr {
			v.IsTie = isTie && (v.IsTie || v.Conflict == nil)
			v.Conflict = fmt.Errorf("the reported master %s (epoch %d) is not newer than the known master %s (epoch %d)",
				reported.Addr, reported.Epoch, newest.Addr, newest.Epoch)
		}
		v.Newest, v.Reported = v.Newest.extend(first, last, newest), v.Reported.extend(first, last, reported)
	})
	return v
}

// hasDisclaimed reports whether a Cluster's master itself says that another node has a slot. An
// epoch belongs to a node and not to a slot, so a slot can move to a master with a lower epoch.
func hasDisclaimed(m Master, slot int, byNode map[string]*ClaimsReport) bool {
	own := byNode[m.Node]
	if own == nil || own.Epochs[m.Node] < m.Epoch {
		return false
	}
	owner := own.Claims.At(slot)
	return owner.Addr != "" && owner.Node != m.Node
}

// electMaster returns the reported master of a slot with the highest epoch, or zero. Equal epochs occur
// when a server has changed its address, or an operator has assigned a master. The server's own
// report then decides, then the number of reports, and finally the previous master stays.
func electMaster(slot int, previous Master, reports []ClaimsReport, byNode map[string]*ClaimsReport) (best Master) {
	votes := map[Master]int{}
	for i := range reports {
		votes[reports[i].Claims.At(slot)]++
	}
	var bestRank []uint64
	for i := range reports {
		m := reports[i].Claims.At(slot)
		isOwn := m.Node != "" && m.Node == reports[i].Self
		rank := []uint64{oneIf(!hasDisclaimed(m, slot, byNode)), m.Epoch, oneIf(isOwn), uint64(votes[m]), oneIf(m.Addr == previous.Addr)}
		if m.Addr != "" && slices.Compare(rank, bestRank) > 0 {
			best, bestRank = m, rank
		}
	}
	return best
}

func oneIf(condition bool) uint64 {
	if condition {
		return 1
	}
	return 0
}
