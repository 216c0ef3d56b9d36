// SPDX-License-Identifier: Apache-2.0

package transport

import "lateral/internal/cluster/mesh"

// A host of c582e3b or 7ef80dee keeps its link for the regions of other modes, and sends the frames of its own order
// on it. An unknown frame would end the link, so they are dropped.

// Frames that no build after 7ef80dee sends. These are wire numbers.
const (
	frameStable mesh.FrameType = 49
	frameRelay  mesh.FrameType = 50
)

func dropFrame(*mesh.Link, *mesh.Payload) error { return nil }
