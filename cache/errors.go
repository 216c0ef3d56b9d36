// SPDX-License-Identifier: Apache-2.0

package cache

import "lateral/internal/base/cache"

// Errors of reads and writes that have had no effect. Test for them with errors.Is.
var (
	ErrKey        = cache.ErrKey        // the key is invalid
	ErrTag        = cache.ErrTag        // a tag is invalid
	ErrToken      = cache.ErrToken      // the token is invalid
	ErrTooLarge   = cache.ErrTooLarge   // a key or value is too large
	ErrNoRegion   = cache.ErrNoRegion   // there is no such region
	ErrClosed     = cache.ErrClosed     // the node is closed
	ErrStopping   = cache.ErrStopping   // the node is handing its data over to peers before it stops
	ErrNotReady   = cache.ErrNotReady   // the node may still be missing data that its peers hold
	ErrLoading    = cache.ErrLoading    // the region did not get the cluster's data in time; wraps ErrNotReady
	ErrModeChange = cache.ErrModeChange // the region is ordered or exact on some nodes only, or is being upgraded; wraps ErrLoading
	ErrObserved   = cache.ErrObserved   // this node only observes the region's cluster (ListenOnly)
	ErrNotCurrent = cache.ErrNotCurrent // no reachable node has the write that a read must see
	ErrFull       = cache.ErrFull       // a limit is reached, and nothing may be evicted
	ErrMemory     = cache.ErrMemory     // the node is at its memory limit; wraps ErrFull
	ErrNoMajority = cache.ErrNoMajority // too few hosts are available
	ErrDiskFault  = cache.ErrDiskFault  // the disks are full or have failed
	ErrWitness    = cache.ErrWitness    // this host is a witness, and holds no data
	ErrLight      = cache.ErrLight      // the call needs all keys, but this is a light host
)

// Errors of writes that have taken effect, or may have.
var (
	ErrNotReplicated = cache.ErrNotReplicated // stored on this node, but too few peers have acknowledged it
	ErrUnsettled     = cache.ErrUnsettled     // removed on this node, but a member may still serve the old value
	ErrInDoubt       = cache.ErrInDoubt       // the write takes effect once or not at all, possibly later
	ErrNotPersisted  = cache.ErrNotPersisted  // the node has stopped without writing its last changes to disk
)

// Errors of calls that change the cluster's members.
var (
	ErrNoHost         = cache.ErrNoHost         // the name is not in the list of hosts
	ErrNoMember       = cache.ErrNoMember       // no unreachable member has the name
	ErrHostsUnchanged = cache.ErrHostsUnchanged // a removal, takeover or failover was refused
	ErrNotRecovered   = cache.ErrNotRecovered   // the recovery of an exact region was refused
)
