// SPDX-License-Identifier: Apache-2.0

package web

import "lateral/internal/app/web"

type (
	// A Client talks to a service on the same host, through the service's Unix socket. Its method
	// Do runs a cache.Command, and its other methods call the routes in the package comment.
	Client = web.Client
	// A Failure is the error that a service returns for a request. Its Code is stable, and it
	// unwraps to the corresponding error of package cache.
	Failure = web.Failure
)

// The responses of the routes, as the methods of a Client return them.
type (
	ClusterStatus = web.ClusterStatus
	Done          = web.Done
	JavaHeld      = web.JavaHeld
	LogLevel      = web.LogLevel
	Ready         = web.Ready
	Recovery      = web.Recovery
	Secret        = web.Secret
	Takeover      = web.Takeover
)

// ErrRequest is wrapped by the Failure for a request that the service cannot understand.
var ErrRequest = web.ErrRequest

// NewClient returns a client for the service that listens on the given Unix socket. It does not
// connect until the first request.
func NewClient(service, socket string) *Client { return web.NewClient(service, socket) }

// Discover returns a client for each service that listens in a runtime directory, sorted by socket
// path. It removes the sockets of dead processes if permissions allow.
func Discover(dir string) ([]*Client, error) { return web.Discover(dir) }

// RuntimeDir returns the directory for the sockets of this user's services. It is dir if that is not
// "", then $LATERAL_RUNTIME_DIR, and otherwise the directory that the lateral program uses.
func RuntimeDir(dir string) string { return web.RuntimeDir(dir) }
