// SPDX-License-Identifier: Apache-2.0

package resp

// The users: one with all permissions, one that may only read.
const (
	userAll   = "default"
	userReads = "reader"
)

func (c *client) user() string {
	if c.looks.Load() {
		return userReads
	}
	return userAll
}

// let sets whether the client is authenticated.
func (c *client) let(in bool) {
	if in != c.authed {
		c.f.mu.Lock()
		if in {
			c.f.unauthenticated.Remove(c)
		} else {
			c.f.addUnauthenticatedLocked(c)
		}
		c.f.mu.Unlock()
	}
	c.mark(in)
}

// mark records whether the client is authenticated, and if not, since when.
func (c *client) mark(in bool) {
	c.authed, c.in.Unauthenticated = in, !in
	if c.outside.Store(0); !in {
		c.outside.Store(c.f.second.Load() + 1)
	}
}

// mayNot reports whether a command is forbidden to a read-only client.
func (c *client) mayNot(cmd *command, args [][]byte) bool {
	if !c.looks.Load() {
		return false
	}
	if cmd.changes() || cmd.name == "SCRIPT" {
		return true
	}
	return cmd.name == "CONFIG" && len(args) > 1 && !isWord(args[1], "get") || cmd.name == "CLIENT" && len(args) > 1 && (isWord(args[1], "kill") || isWord(args[1], "pause") || isWord(args[1], "unpause") || isWord(args[1], "unblock"))
}
