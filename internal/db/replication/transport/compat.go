// SPDX-License-Identifier: Apache-2.0

package transport

import "lateral/internal/cluster/mesh"

// A host that runs release c582e3b or 7ef80dee keeps its link for the regions of other modes, and
// also sends the frames of its own replication protocol on it. An unknown frame type would close
// the link, so these frames are registered and dropped.

// No build after release 7ef80dee sends these frames. The values are part of the wire format.
const (
	frameStable mesh.FrameType = 49
	frameRelay  mesh.FrameType = 50
)

func dropFrame(*mesh.Link, *mesh.Payload) error { return nil }
