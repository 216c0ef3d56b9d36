// SPDX-License-Identifier: Apache-2.0

package cache

import "lateral/internal/base/cache"

type (
	// A Command is an operation on a region, for lateral.Node.Do and web.Client.Do. Programs set
	// its fields Op, Origin, Region, Key, Pattern, Value, Attr, Acks, Token and Seen. The other
	// fields belong to the server, and are not a stable interface.
	Command = cache.Command
	// A Reply is the result of a Command.
	Reply = cache.Reply
	// An Op is an operation on a region.
	Op = cache.Op
	// An Origin says where a command came from, which determines where its change is sent.
	Origin = cache.Origin
	// Acks is how many peers must have acknowledged a write before it returns.
	Acks = cache.Acks
)

// The operations.
const (
	Get          = cache.Get
	Put          = cache.Put
	PutIfAbsent  = cache.PutIfAbsent  // store unless a live element exists (JCS: putSafe)
	Update       = cache.Update       // remove the key at the peers, and store the value on this node
	Remove       = cache.Remove       // remove one key
	RemovePrefix = cache.RemovePrefix // remove every key that begins with Key, which must end in ":"
	RemoveAll    = cache.RemoveAll    // remove every key of the region
	RemoveGroup  = cache.RemoveGroup  // remove every key of the group named by Key
	RemoveTag    = cache.RemoveTag    // remove every element with the tag named by Key
	Keys         = cache.Keys         // list the live keys that match Pattern
	GetMatching  = cache.GetMatching  // return the live elements whose keys match Pattern
	Touch        = cache.Touch        // record an access to an element without returning its value
	Take         = cache.Take         // remove an element, and return it to at most one caller in the cluster
	Expire       = cache.Expire       // set an element's TTL from Attr
)

// The origins of a program's commands.
const (
	Application = cache.Application // the default
	LocalOnly   = cache.LocalOnly   // peers are not queried, and do not receive the change
)

// Special values of Acks.
const (
	RegionAcks = cache.RegionAcks // as the region's settings say
	AllAcks    = cache.AllAcks    // every linked peer that holds the region, and at least one
	NoAcks     = cache.NoAcks     // do not wait for any peer
	LinkedAcks = cache.LinkedAcks // every linked peer that holds the region, even if there are none
)

type (
	// A Watcher delivers the events of a region, for lateral.Node.WatchRegion.
	Watcher = cache.Watcher
	// An Event reports a change of an element on this node, whatever caused it.
	Event = cache.Event
	// An EventKind is the kind of an event.
	EventKind = cache.EventKind
)

// The kinds of events.
const (
	Written = cache.Written // a value was stored
	Removed = cache.Removed // a command removed the element
	Expired = cache.Expired // the element's TTL ran out
	Evicted = cache.Evicted // this node dropped the element, but peers may still hold it
	Missed  = cache.Missed  // whatever the watcher knows about the region may be stale
)
