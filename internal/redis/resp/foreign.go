// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"slices"
	"time"

	"lateral/internal/redis/wire"
)

// A page in a browser may send some requests to any port without permission, and chooses most
// of what they contain. The same holds for anyone who finds an application that fetches URLs
// for others. The first line of such a request is no command, but each following line would be
// taken as an inline request. Redis therefore closes the connection at the commands POST and
// Host:. Here all of the following end it, before anything after them is carried out:
//
//   - POST and Host:, in any form;
//   - the first line of every HTTP request: METHOD target HTTP/version;
//   - a command that begins with a byte that is not printable ASCII, as the hello of TLS
//     does, whose session ticket is chosen by another server, and STUN over TCP.

// httpMethods are those that browsers send, and PRI, with which HTTP/2 begins.
var httpMethods = []string{"get", "head", "post", "options", "put", "delete", "patch", "connect", "trace", "pri"}

// isWrongProtocol reports whether a request that is no valid command is part of another
// protocol.
func isWrongProtocol(args [][]byte) bool {
	name := args[0]
	switch {
	case wire.IsWord(name, "post"), wire.IsWord(name, "host:"):
		return true
	case len(args) == 3 && bytes.HasPrefix(args[2], []byte("HTTP/")):
		return slices.ContainsFunc(httpMethods, func(m string) bool { return wire.IsWord(name, m) })
	}
	return len(name) > 0 && (name[0] < ' ' || name[0] > '~')
}

// wrongProtocolLogInterval is for how long no other such connection is logged, as in Redis.
const wrongProtocolLogInterval = time.Minute

// closeWrongProtocol closes a connection that uses another protocol, without a reply.
func (c *client) closeWrongProtocol() {
	c.closing = true
	s := c.server
	n := s.counts.protocol.Add(1)
	allowed := s.wrongProtocolLog.allow(wrongProtocolLogInterval)
	if allowed {
		s.log.Warn("RESP connection closed: HTTP or TLS received", "client", c.String(), "protocol_errors", n)
	}
}
