// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/base/coherence"
)

// Filters are the settings of a region and one of its auxiliaries that decide
// what may pass between them.
type Filters struct {
	// Of the region (JCS: CompositeCacheAttributes). UseLateral and UseRemote
	// hold back puts only: JCS sends removals and asks on a miss without
	// testing them. UseDisk counts for the UPDATE pattern only.
	UseLateral, UseRemote, UseDisk bool
	DiskUpdate                     bool // DiskUsagePattern=UPDATE: write on every put

	// Of a lateral auxiliary (JCS: TCPLateralCacheAttributes).
	AllowPut               bool // false: no put is sent, unless IssueRemoveOnPut
	IssueRemoveOnPut       bool // a put is sent as a removal that carries the value's hash
	AllowGet               bool // a miss here may ask the peers …
	PutOnlyMode            bool // … unless this is set
	Receive                bool // false: nothing that peers send is applied
	FilterRemoveByHashCode bool // skip a removal whose hash equals that of the held value
}

// A Sending says what an auxiliary is sent for a change.
type Sending uint8

// The sendings.
const (
	Nothing Sending = iota
	TheValue
	TheRemoval
)

// Fanout is the contract of JCS in one function (CompositeCache.updateAuxiliaries
// and .remove, LateralTCPService.update): given where a change came from and
// what it was, what is an auxiliary of this kind sent? What came from a lateral
// or a remote never goes out to laterals or remotes again; a disk still takes it.
// Every removal goes to every auxiliary that the origin allows.
//
// With IsLateral=false a plain put is not sent, not even as a removal: a put is how a cache is
// filled after a miss, and two nodes that load one key would invalidate each other forever.
func Fanout(o cache.Origin, k cache.Kind, op cache.Op, a *cache.Attributes, g Filters) Sending {
	var put bool
	switch op {
	case cache.Put, cache.PutIfAbsent, cache.Update:
		put = true
	case cache.Remove, cache.RemoveAll, cache.RemoveGroup, cache.RemoveTag:
	default:
		return Nothing
	}
	if k == cache.Disk {
		switch {
		case o == cache.FromDisk:
			return Nothing
		case !put:
			return TheRemoval
		case g.UseDisk && g.DiskUpdate && a.Spool:
			return TheValue
		}
		return Nothing
	}
	switch {
	case o != cache.Application:
		return Nothing
	case !put:
		return TheRemoval
	case k == cache.RemoteTier:
		if g.UseRemote && a.Remote {
			return TheValue
		}
		return Nothing
	case g.UseLateral && a.Lateral && g.IssueRemoveOnPut:
		return TheRemoval
	case g.UseLateral && a.Lateral && g.AllowPut:
		return TheValue
	case op == cache.Update:
		return TheRemoval // the source changed: peers must not keep what they hold
	}
	return Nothing
}

// Spools reports whether an auxiliary takes a live element that leaves memory
// over capacity or unused (JCS: CompositeCache.spoolToDisk). With
// DiskUsagePattern=UPDATE the disk has it already.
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

// ModeOf derives the mode from what the region's own attributes would send:
// with any lateral removals travel, with a lateral that takes a put as it is
// values do.
func ModeOf(a *cache.Attributes, laterals []Filters) coherence.Mode {
	m := coherence.Local
	for _, g := range laterals {
		m = coherence.Invalidate
		if Fanout(cache.Application, cache.Lateral, cache.Put, a, g) == TheValue {
			return coherence.Replicate
		}
	}
	return m
}
