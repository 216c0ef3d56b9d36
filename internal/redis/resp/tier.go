// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

func runTier(c *client, args [][]byte) error {
	if c.server.config.Tier == nil {
		return wire.Error("ERR this listener cannot change the tier")
	}
	defer beginLongCommand(c)()
	answer, err := c.server.config.Tier(c.server.stopped, args[1])
	if err != nil {
		return reply(c, "", err)
	}
	c.out.Bytes(answer)
	return nil
}

// awaitTier returns when the backing tiers have the writes of the held replies. Otherwise those get its error.
func (c commitWait) awaitTier() {
	await := keyspace.TakeDeferred(c.session)
	if await == nil {
		return
	}
	c.session.MayWait()
	c.session.Turn.Leave()
	if err := await(); err != nil && c.held != nil {
		c.failDeferred(err)
	}
}

// failDeferred keeps the places of the held replies right, since the commit may still revise them.
func (c commitWait) failDeferred(err error) {
	replies, rest, next := slices.Clone(c.out.B), c.out.Rest, 0
	c.out.Truncate(0)
	for i := range *c.held {
		r := &(*c.held)[i]
		c.out.B = append(c.out.B, replies[next:r.from]...)
		from := len(c.out.B)
		if r.deferred {
			c.fail(err)
		} else {
			c.out.B = append(c.out.B, replies[r.from:r.to]...)
		}
		next, r.from, r.to = r.to, from, len(c.out.B)
	}
	last := (*c.held)[len(*c.held)-1]
	if rest.At > next || (rest.At > 0 && !last.deferred) { // the last reply stays
		rest.At += len(c.out.B) - next
		c.out.Rest = rest
	}
	c.out.B = append(c.out.B, replies[next:]...)
}
