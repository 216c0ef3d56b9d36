// SPDX-License-Identifier: Apache-2.0

package cache

import "lateral/internal/base/cache"

type (
	// Status is a node's state and what it knows about its cluster.
	Status = cache.Status
	// RegionStatus is the state of a region on one node.
	RegionStatus = cache.RegionStatus
	// Stats are the counters of a region since the node started.
	Stats = cache.Stats
	// MemoryStatus is a node's memory limit and what counts against it.
	MemoryStatus = cache.MemoryStatus
	// MeshStatus says whether all expected links between the nodes are up.
	MeshStatus = cache.MeshStatus
	// A Fault is a problem that keeps the mesh from being complete.
	Fault = cache.Fault
	// HostStatus is the state of one host of the ordered regions.
	HostStatus = cache.HostStatus
	// A SilentMember is a node that still counts as a member although it is unreachable.
	SilentMember = cache.SilentMember
	// An Explanation is what a node, its peers and its tiers know about a key.
	Explanation = cache.Explanation
	// JavaHeld is what one Java node holds of a region.
	JavaHeld = cache.JavaHeld
	// A JavaRemoval is a removal that a Java node has sent.
	JavaRemoval = cache.JavaRemoval
	// A Survey is the result of testing the network between the members of a discovery group.
	Survey = cache.Survey
	// A Verification is the result of comparing the replicas of regions.
	Verification = cache.Verification
	// Sameness is the verdict of a Verification.
	Sameness = cache.Sameness
)

// The verdicts of a Verification.
const (
	Equal     = cache.Equal
	Different = cache.Different
	Unknown   = cache.Unknown // some member could not be asked, or answered too late
)
