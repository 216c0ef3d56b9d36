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

// The operations. Their numbers are part of the change log's wire format, so only append to this
// list.
const (
	Get         Op = iota + 1
	Put            // store a value; the region's settings decide what peers receive
	PutIfAbsent    // store unless a live element exists (JCS: putSafe)
	// Update is for a key whose data source has changed. It removes the key at the peers, and then
	// stores the value on this node.
	Update
	// Remove removes one key. In changes, and in commands within a node, a key that ends in Separator
	// stands for every key with that prefix, as on JCS's wire.
	Remove
	RemoveAll   // remove every key of the region
	RemoveGroup // remove every key of the group named by Key
	Keys        // list the live keys that match Pattern
	GetMatching // return the live elements whose keys match Pattern
	Merge       // merge in another node's version of an element, in any State
	Touch       // record an access to a live element without returning its value
	// Take removes a live element, and returns it to at most one caller in the cluster.
	Take
	RemoveTag // remove every element with the tag named by Key
	Expire    // set a live element's TTL from Attr, keeping its value and version
	// RemovePrefix removes every key that begins with Key, which must end in Separator. Only applications
	// use it: engine.Region.Do turns it into a Remove.
	RemovePrefix
)

var opNames = [...]string{"?", "get", "put", "put-if-absent", "update", "remove", "remove-all", "remove-group", "keys", "get-matching", "merge", "touch", "take", "remove-tag", "expire", "remove-prefix"}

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
	FromSync                  // a peer's stored state, sent when a node joins or a replica is repaired
)

// A Command is an operation on a region with its arguments.
type Command struct {
	Op     Op
	Origin Origin
	// Depends says how the value of a Put depends on the key's old value. See [Collision].
	Depends Dependency
	Region  string
	Key     string
	// Pattern selects the keys for Keys and GetMatching. It is a regular expression that must match
	// the whole key; "" matches all keys. See [KeyPattern].
	Pattern string
	Value   Value
	// Whole is optional for a Put. It holds Key followed by the bytes of Value in a single string,
	// which the store may retain instead of making a copy.
	Whole string
	Attr  *Attributes // nil selects the region's default attributes
	// Stamp is the version of a write that comes from a peer or a tier. For a write by a caller on
	// this node it is zero, and the region's clock assigns the version. For its use in an Expire,
	// see SeenAttr.
	Stamp Stamp
	// Hash is set on a Remove that a peer sent in place of a put (IssueRemoveOnPut). It is the hash
	// of the value that the peer put, so that a node with the same value can keep it. It is 0 if
	// there is no hash.
	Hash uint64

	// Acks is the number of peers that must acknowledge a write whose Origin is Application.
	Acks Acks

	// Token makes a Get return a version at least as new as the write that the token identifies.
	Token Token

	// Seen turns a Put, an Expire or a Remove of one key into a compare-and-swap. It is the stamp
	// that the caller has read: the live element must still have this stamp. A zero stamp means
	// that the key must not exist. If the condition fails, nothing is changed and Reply.Conflict is
	// set.
	Seen *Stamp
	// SeenAttr makes an Expire conditional: the live element must still have these attributes, or
	// Reply.Conflict is set.
	//
	// If the caller read the element from an auxiliary and it did not fit in memory, the region has
	// no element to change. The caller then also passes the element's Stamp and Value in the
	// command, and the region stores the element first.
	SeenAttr *Attributes
	// SeenGeneration, if not 0, replaces the condition Seen for a key that is not in memory but may
	// be on a disk or remote tier, where its stamp cannot be checked. It is the key's change
	// counter (engine.Region.Generation) from before the caller read the element. The write is
	// applied only if the counter is unchanged.
	SeenGeneration uint64
	// Caller is an ID of the client that sent the command. Watchers of the region receive it in
	// Event.Caller. It is 0 if there is none.
	Caller uint64
	// More means that further writes follow, so this change need not be sent to peers yet. The
	// caller must call engine.Region.Tell after the last write.
	More bool
	// Checked means that the write is part of a batch, such as a transaction, that has already
	// passed the admission checks. The write is then not rejected for lack of memory or because the
	// node has begun to stop, which would leave the batch half applied.
	Checked bool
	// AllowOOM says that the write shrinks or moves data, as a pop does, so that a full backing tier does not refuse it.
	AllowOOM bool
	// Now, if not 0, is the time of the transaction or command that the write belongs to, in
	// milliseconds since 1970 on the node's clock. Expiry is checked against this time, and a new
	// TTL counts from it.
	Now int64

	// Replaced is, for a Put from a peer, the version that the write replaced on that peer. It is
	// zero if there was none, or if the Put carries a whole collection.
	Replaced Stamp
	// Accessed is, for a Merge or a Put from another node, the time of the last access that the
	// other node knows of, in milliseconds since 1970.
	Accessed int64
	State    State // for a Merge: the element's state
}

// Acks is how many peers must have acknowledged a write before it returns.
type Acks int

// Special values of Acks.
const (
	RegionAcks Acks = 0  // as the region's settings say
	AllAcks    Acks = -1 // every linked peer that holds the region, and at least one
	NoAcks     Acks = -2 // do not wait for any peer, as in JCS
	LinkedAcks Acks = -3 // every linked peer that holds the region, even if there are none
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

// String returns the form that ParseAcks accepts, or "" for RegionAcks.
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
	// Found reports, depending on the operation:
	//   - Get, Touch, Expire: a live element exists
	//   - PutIfAbsent: a live element existed already
	//   - Remove, Take: a live element was removed
	Found    bool
	Element  Element
	Elements []Element // the result of GetMatching
	Keys     []string  // the result of Keys
	Count    int       // RemoveAll, RemoveGroup, RemoveTag, RemovePrefix: number of removed elements
	Stamp    Stamp     // the version of the write or removal
	// Conflict is set if the condition of a conditional write (Command.Seen, SeenAttr or
	// SeenGeneration) was not met. Found and Element then describe the key's current state.
	Conflict bool
	// Gone is set for a Put from a peer if the key has been removed on this node. The peer must
	// apply a removal with this stamp.
	Gone Stamp
}

// A Change is the effect of a command on a region, as it is sent to peers.
type Change struct {
	Op      Op // Put, Remove, RemoveAll, RemoveGroup, RemoveTag
	Region  string
	Element Element // Key and Stamp always; Value and Attr for Put
	Hash    uint64  // see Command.Hash
	// Replaced is, for a Put in a replicated region, the version that the write replaced on the
	// node that made it. It is zero if the key did not exist, or if the Put carries a whole
	// collection.
	Replaced Stamp
	More     bool // see Command.More
}

// Errors that callers can test for with errors.Is.
var (
	ErrNoRegion = errors.New("no such region")
	ErrKey      = errors.New("bad key")
	ErrNoMember = errors.New("no unreachable peer is named")
	ErrTooLarge = errors.New("too large")
	ErrClosed   = errors.New("node is closed")
	// ErrStopping means that the node is handing its data over to peers before it stops. It no
	// longer accepts writes to ordered regions, or to replicated regions with Acks. Other nodes of
	// the cluster still do.
	ErrStopping = errors.New("host is stopping")
	// ErrNotReplicated means that the write was applied on this node and sent to peers, but fewer
	// peers than required have acknowledged it.
	ErrNotReplicated = errors.New("not replicated")
	// ErrNotReady means that this node's regions may still be missing data that its peers hold.
	ErrNotReady = errors.New("not ready")
	// ErrLoading means that the region did not get the cluster's data in time, so the call had no
	// effect. It wraps ErrNotReady.
	ErrLoading = fmt.Errorf("%w: the data is loading", ErrNotReady)
	// ErrModeChange means that the region is ordered or exact here, and either has another mode on another
	// node, or is being upgraded from an earlier release. The error that wraps it says which. It wraps
	// ErrLoading.
	ErrModeChange = fmt.Errorf("%w", ErrLoading)
	// ErrObserved means that the region belongs to a cluster that this node only observes
	// (ListenOnly), so this node cannot write to it.
	ErrObserved = errors.New("only observed here")
	// ErrUnsettled means that a removal in a strict region was applied on this node and sent to
	// peers, but some member may still serve the removed element.
	ErrUnsettled = errors.New("not settled")
	// ErrNotCurrent means that no reachable node has the write that a read must see (see Token).
	ErrNotCurrent = errors.New("not current")
)

// Do is a function that runs a command on the region named in it. An API server needs nothing else
// to access regions.
type Do func(ctx context.Context, c Command) (Reply, error)

// A Kind is the kind of an auxiliary.
type Kind uint8

// The kinds of auxiliaries.
const (
	Disk Kind = iota
	Lateral
	RemoteTier
)

// An Auxiliary is storage behind a region's memory: peers, a disk or a remote server. The term
// comes from JCS. The region passes its changes to the auxiliary, and may query it on a miss.
type Auxiliary interface {
	// Note is called for every change that the region's settings allow this auxiliary to receive.
	// It is called with the element's lock held, in the order of the element's changes. It must not
	// block or call back into the region.
	Note(c Change)
	// Fetch looks the key up on a miss. It may block until ctx ends.
	Fetch(ctx context.Context, region, key string) (Element, bool, error)
}

// A Toucher is an Auxiliary that also reports accesses to the peers that hold the element. Readers
// call Touch with the element's lock held, so it must be fast, and must not block or call back into
// the region.
type Toucher interface {
	Touch(region, key string, at int64)
}
