// SPDX-License-Identifier: Apache-2.0

package web

import (
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/cluster/secret"
)

type (
	// A Front serves the HTTP API of one node. Set its fields Do, Status, Attributes, Verify,
	// Explain and AskJava to the node's methods of those names, and Dashboard to serve the web page.
	// Then call its method ServeTCP, or mount the result of Handler. Its other fields and methods
	// belong to the lateral program, and are not a stable interface.
	Front = web.Front
	// An Entrance configures the Door and the TLS of a Front's TCP listener. Without a Door every
	// client has full access, which is suitable only for loopback listeners.
	Entrance = web.Entrance
	// A Door checks bearer tokens. Its method Reload reads the token files again, and Run does so
	// whenever a file changes.
	Door = secret.Door

	// A Dashboard configures the web page that a Front serves, with the fields Look, Watch, Writes,
	// History, Browser and Tree. examples/dashboard shows their use.
	Dashboard = web.Dashboard
	// A View is what the dashboard shows of a cluster. Its fields are not a stable interface.
	View = web.View
	// A Browser lets the dashboard show keys as a tree. It needs the functions Scan, Peek and Now,
	// which can read from a lateral.Store, and Contents.
	Browser = web.Browser
	// Contents holds the type of a value and, for a collection, some of its members.
	Contents = web.Contents
)

// OpenDoor returns a Door that reads the token for full access, and the token for read-only access,
// from files that only their owner can read. One of the two paths may be "".
func OpenDoor(fullAccessFile, readOnlyFile string) (*Door, error) {
	return secret.OpenDoor(fullAccessFile, readOnlyFile, nil)
}

// NodeView builds a View from what a single node knows: its members, the links that they report,
// and its own regions.
//
//	Look: func(context.Context) web.View { return web.NodeView(n.Status(), n.Mesh()) }
func NodeView(st cache.Status, m cache.MeshStatus) View { return web.NodeView(st, m) }
