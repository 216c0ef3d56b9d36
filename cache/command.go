// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"context"
	"errors"
	"fmt"
	"strconv"
)

// An Op is an operation on a region.
type Op uint8

// The operations. Wire numbers of the change log: only append to this list.
const (
	Get         Op = iota + 1
	Put            // store; what peers do follows from the region's settings
	PutIfAbsent    // store unless a live element exists (JCS: putSafe)
	Update         // remove at the peers, then put here: the application has changed the source
	Remove         // one key, or, for a key that ends in Separator, every key that begins with it
	RemoveAll      // the whole region
	RemoveGroup    // every key of a group; Key is the group's name
	Keys           // live keys; Pattern selects
	GetMatching    // live elements whose key matches Pattern
	Merge          // an element in any State, as another node has it
	Touch          // count an access to a live element, as a Get does, without returning its value
	Take           // remove a live element and return it: of all callers on all nodes at most one gets it
	RemoveTag      // every element that has a tag; Key is the tag
	Expire         // give a live element the lifetime in Attr; its value and version stay
)

var opNames = [...]string{"?", "get", "put", "put-if-absent", "update", "remove", "remove-all", "remove-group", "keys", "get-matching", "merge", "touch", "take", "remove-tag", "expire"}

// String returns the name of the operation.
func (o Op) String() string {
	if int(o) < len(opNames) {
		return opNames[o]
	}
	return "?"
}

// An Origin says where a command came from, which determines where its change is sent.
type Origin uint8

// The origins.
const (
	Application Origin = iota // a caller on this node
	LocalOnly                 // a caller on this node whose change is not to be sent to peers
	FromLateral               // a peer's change
	FromRemote                // a remote tier
	FromDisk                  // this node's own disk
	FromSync                  // a peer's state rather than its change, in a join or a repair
)

// A Command is an operation on a region with its arguments.
type Command struct {
	Op      Op
	Origin  Origin
	Depends Dependency // of a Put: how its value follows from the old one; see Collision
	Region  string
	Key     string
	Pattern string // Keys, GetMatching: Java-like regular expression that must match the whole key; "" matches all
	Value   Value
	Whole   string      // of a Put: "", or a single string with Key followed by the bytes of Value, which memory may keep instead of a copy
	Attr    *Attributes // nil: the region's own
	Stamp   Stamp       // zero for Application and LocalOnly: the region's clock provides it
	Hash    uint64      // Remove from IssueRemoveOnPut: hash of the value that was put; 0 is none

	Acks Acks // writes of the Application: how many peers must acknowledge them

	Token Token // Get: the answer must be as new as this write

	// Seen makes a Put or a Remove of one key conditional: the live element must have this
	// stamp, or there must be none if it is zero. Otherwise nothing is changed and the Reply
	// has Conflict.
	Seen *Stamp
	// SeenAttr makes an Expire conditional in the same way: the live element must have these
	// attributes. Stamp and Value then describe the element as it was found outside memory, in
	// case memory has no room for it.
	SeenAttr *Attributes
	// SeenGeneration, unless 0, is the condition if memory has no live element, which may be in a
	// tier: the key's generation must still be this one, taken before the element was read.
	SeenGeneration uint64
	// Caller identifies the caller for watchers of the region; 0 is none.
	Caller uint64
	// More says that the caller will write more, and will call Mesh.Tell after the last write:
	// until then this change need not be sent to peers.
	More bool
	// Checked says that the write has been admitted together with others, so that neither lack of room nor
	// the beginning of a stop refuses it any more.
	Checked bool
	// AllowOOM says that the write shrinks or moves data, as a pop does, so that a full backing tier does not refuse it.
	AllowOOM bool
	// Now, unless 0, is the time of the transaction or command that a write belongs to (ms since 1970, on the
	// node's clock). It decides whether the element has expired, and a new lifetime counts from it.
	Now int64

	Replaced Stamp // Put from a peer: the version that it replaced there
	Accessed int64 // Merge, Put from another node: last access known there
	State    State // Merge
}

// Acks is how many peers must have acknowledged a write before it returns.
type Acks int

// Special values:
const (
	RegionAcks Acks = 0  // as the region's settings say
	AllAcks    Acks = -1 // every linked peer that holds the region, and at least one
	NoAcks     Acks = -2 // none: as in JCS
	LinkedAcks Acks = -3 // every linked peer that holds the region, and none if none is linked
)

// ParseAcks parses the textual form: 0 for none, a number of peers, all, or linked.
func ParseAcks(text string) (Acks, error) {
	n, err := strconv.ParseInt(text, 10, 16)
	switch {
	case text == "all":
		return AllAcks, nil
	case text == "linked":
		return LinkedAcks, nil
	case err != nil || n < 0:
		return RegionAcks, fmt.Errorf("acks %.40q: write 0, a number of peers, all, or linked", text)
	case n == 0:
		return NoAcks, nil
	}
	return Acks(n), nil
}

// String returns what ParseAcks reads; "" stands for the region's settings.
func (a Acks) String() string {
	switch a {
	case RegionAcks:
		return ""
	case AllAcks:
		return "all"
	case LinkedAcks:
		return "linked"
	case NoAcks:
		return "0"
	}
	return strconv.Itoa(int(a))
}

// A Reply is the result of a Command.
type Reply struct {
	Found    bool // Get, Expire: there is a live element; PutIfAbsent: there was one already; Remove: one was removed
	Element  Element
	Elements []Element // GetMatching
	Keys     []string  // Keys
	Count    int       // RemoveAll, RemoveGroup, RemoveTag, prefix Remove: number of removed elements
	Stamp    Stamp     // of what was written or removed
	Conflict bool      // Command.Seen did not hold: Found and Element describe what is there
	Gone     Stamp     // of a Put from a peer: the key was removed here, and the peer must apply the removal with this stamp
}

// A Change is the effect of a command on a region, as it is sent to peers.
type Change struct {
	Op      Op // Put, Remove, RemoveAll, RemoveGroup, RemoveTag
	Region  string
	Element Element // Key and Stamp always; Value and Attr for Put
	Hash    uint64  // see Command.Hash
	// Replaced is the version that a put in a replicated region replaced at its writer, zero
	// if there was none.
	Replaced Stamp
	More     bool // see Command.More
}

// Errors that callers may distinguish.
var (
	ErrNoRegion = errors.New("no such region")
	ErrKey      = errors.New("bad key")
	ErrNoMember = errors.New("no unreachable peer is called")
	ErrTooLarge = errors.New("too large")
	ErrClosed   = errors.New("node is closed")
	// ErrStopping: the node hands its sessions over before it stops, and accepts no new ones;
	// other nodes of the cluster do.
	ErrStopping = errors.New("host is stopping")
	// ErrNotReplicated: the write is applied here and sent to peers, but fewer of them than
	// demanded have acknowledged it.
	ErrNotReplicated = errors.New("not replicated")
	// ErrNotReady: regions of this node may still lack what its peers hold.
	ErrNotReady = errors.New("not ready")
	// ErrLoading: the region did not have the cluster's data in time, so nothing was done. It
	// wraps ErrNotReady.
	ErrLoading = fmt.Errorf("%w: the data is loading", ErrNotReady)
	// ErrModeChange: the region is exact on some nodes only, and is not served here until all have
	// the same mode. It wraps ErrLoading.
	ErrModeChange = fmt.Errorf("%w, as its mode is being changed", ErrLoading)
	// ErrObserved: the region belongs to a cluster that this node only observes (ListenOnly),
	// so it cannot be written to here.
	ErrObserved = errors.New("only observed here")
	// ErrUnsettled: in a strict region the removal is applied here and sent to peers, but some
	// member may still serve the removed element.
	ErrUnsettled = errors.New("not settled")
	// ErrNotCurrent: no reachable node has the write that a read must see.
	ErrNotCurrent = errors.New("not current")
)

// Do carries out a command on the region that it names. It is all that APIs need to know of
// regions.
type Do func(ctx context.Context, c Command) (Reply, error)

// A Kind is the kind of an auxiliary.
type Kind uint8

// The kinds of auxiliaries.
const (
	Disk Kind = iota
	Lateral
	RemoteTier
)

// An Auxiliary is a further store to which a region writes, and which it may ask on a miss.
type Auxiliary interface {
	// Note is called with every change of the region that the fan-out rules permit. It is
	// called under the lock of the element, in the order of its changes, and must not block or
	// call back.
	Note(c Change)
	// Fetch looks the key up on a miss. It may block until ctx ends.
	Fetch(ctx context.Context, region, key string) (Element, bool, error)
}

// A Toucher is an Auxiliary that also reports accesses to peers that hold the element. Touch
// is called by readers, under the lock of the element: it must not block, call back or take
// long.
type Toucher interface {
	Touch(region, key string, at int64)
}
