// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
)

// Filters holds the settings that control which changes and requests pass between a region and one
// of its auxiliaries.
type Filters struct {
	// These are settings of the region (JCS: CompositeCacheAttributes). UseLateral=false and
	// UseRemote=false do not block removals, because JCS sends removals without checking them.
	// UseDisk matters only with the UPDATE pattern.
	UseLateral, UseRemote, UseDisk bool
	DiskUpdate                     bool // DiskUsagePattern=UPDATE: write on every put

	// These are settings of a lateral auxiliary (JCS: TCPLateralCacheAttributes).
	AllowPut               bool // false: no put is sent, unless IssueRemoveOnPut
	IssueRemoveOnPut       bool // a put is sent as a removal that carries the value's hash
	AllowGet               bool // a miss may ask the peers, unless PutOnlyMode is set
	PutOnlyMode            bool // a miss never asks the peers
	FilterRemoveByHashCode bool // skip a removal whose hash matches the stored value
}

// A Sending is what an auxiliary receives for a change: nothing, the value or a removal.
type Sending uint8

// The possible results of Fanout.
const (
	Nothing Sending = iota
	SendValue
	SendRemoval
)

// Fanout returns what an auxiliary of kind k receives for a change with origin o and operation op.
// It implements the rules of JCS (CompositeCache.updateAuxiliaries, CompositeCache.remove and
// LateralTCPService.update). A change that came from a peer or a remote tier is never forwarded to
// peers or remote tiers, but still goes to disks. A removal goes to every auxiliary that its origin
// allows.
//
// With IsLateral=false, a plain put is not sent to peers, not even as a removal. Applications fill
// a cache with puts after a miss, so two nodes that load the same key would otherwise invalidate
// each other forever.
func Fanout(o cache.Origin, k cache.Kind, op cache.Op, a *cache.Attributes, g Filters) Sending {
	var put bool
	switch op {
	case cache.Put, cache.PutIfAbsent, cache.Update:
		put = true
	case cache.Remove, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag:
	default:
		return Nothing
	}
	// A disk receives a put immediately only with DiskUsagePattern=UPDATE. Otherwise it receives
	// the element on eviction; see Spools.
	if k == cache.Disk {
		switch {
		case o == cache.FromDisk:
			return Nothing
		case !put:
			return SendRemoval
		case g.UseDisk && g.DiskUpdate && a.Spool:
			return SendValue
		}
		return Nothing
	}
	// Peers and remote tiers receive only the changes made by this node's application.
	switch {
	case o != cache.Application:
		return Nothing
	case !put:
		return SendRemoval
	case k == cache.RemoteTier:
		if g.UseRemote && a.Remote {
			return SendValue
		}
		return Nothing
	case g.UseLateral && a.Lateral && g.IssueRemoveOnPut:
		return SendRemoval
	case g.UseLateral && a.Lateral && g.AllowPut:
		return SendValue
	case op == cache.Update:
		return SendRemoval // The data source changed, so peers must drop their cached value.
	}
	return Nothing
}

// Spools reports whether an auxiliary receives a live element when the element is evicted for
// capacity or idleness (JCS: CompositeCache.spoolToDisk). With DiskUsagePattern=UPDATE the disk
// already has the element.
func Spools(k cache.Kind, a *cache.Attributes, g Filters) bool {
	return k == cache.Disk && a.Spool && !g.DiskUpdate
}

// Asks reports whether a miss in the region may ask this auxiliary
// (JCS: CompositeCache.get, LateralTCPService.get).
func Asks(k cache.Kind, g Filters) bool {
	switch k {
	case cache.Disk:
		return true
	case cache.RemoteTier:
		return g.UseRemote
	}
	return g.AllowGet && !g.PutOnlyMode
}

// ModeOf returns the coherence mode of a region with default attributes a and the given lateral
// auxiliaries. It is Local without laterals, Replicate if any lateral receives the values of puts,
// and Invalidate otherwise.
func ModeOf(a *cache.Attributes, laterals []Filters) coherence.Mode {
	m := coherence.Local
	for _, g := range laterals {
		m = coherence.Invalidate
		if Fanout(cache.Application, cache.Lateral, cache.Put, a, g) == SendValue {
			return coherence.Replicate
		}
	}
	return m
}
