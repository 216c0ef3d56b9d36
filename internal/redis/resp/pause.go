// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"time"

	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// A pause is an active CLIENT PAUSE on this node. It has no goroutine of its own; each command
// checks it. It is immutable once stored in Server.paused.
type pause struct {
	until      time.Time
	onlyWrites bool
	// closed when the pause is removed from Server.paused, by the goroutine that removes it
	over chan struct{}
}

// end wakes all clients that wait for the pause. p may be nil.
func (p *pause) end() {
	if p != nil {
		close(p.over)
	}
}

// runClientPause implements CLIENT PAUSE milliseconds [WRITE|ALL].
func runClientPause(c *client, args [][]byte) error {
	_, err := hostAction(pauseClients).runOnAllHosts(c, "pause", args)
	c.out.OK()
	return err
}

func pauseClients(s *Server, _ *client, args [][]byte) (string, error) {
	onlyWrites := len(args) == 2 && wire.IsWord(args[1], "write")
	if len(args) == 2 && !onlyWrites && !wire.IsWord(args[1], "all") {
		return "", wire.Error("ERR CLIENT PAUSE mode must be WRITE or ALL")
	}
	duration, err := command.ParseMilliseconds(args[0])
	if err != nil {
		return "", err
	}
	s.pauseUntil(time.Now().Add(duration), onlyWrites)
	return "", nil
}

// pauseUntil starts a pause. If another pause is active, the later end time applies, and ALL takes
// precedence over WRITE.
func (s *Server) pauseUntil(end time.Time, onlyWrites bool) {
	for {
		next := &pause{until: end, onlyWrites: onlyWrites, over: make(chan struct{})}
		last := s.paused.Load()
		if last != nil && time.Now().Before(last.until) { // An expired pause stays in s.paused until a command removes it.
			if last.until.After(end) {
				next.until = last.until
			}
			next.onlyWrites = onlyWrites && last.onlyWrites
		}
		replaced := s.paused.CompareAndSwap(last, next)
		if replaced {
			last.end()
			return
		}
	}
}

func runClientUnpause(c *client, _ [][]byte) error {
	var paused []*client
	if c.server.paused.Load() != nil && !c.session.Transaction().Active() {
		paused = slices.DeleteFunc(c.server.allClients(), func(other *client) bool { return !other.waiting.Load() })
	}
	_, err := hostAction(unpauseClients).runOnAllHosts(c, "unpause", nil)
	if len(paused) > 0 {
		c.session.MayWait()
		c.session.WritePermit.Release()
		// Redis runs the paused commands before the next one, so a CLIENT UNBLOCK that follows CLIENT UNPAUSE
		// finds its client. Wait briefly until the clients have run those commands, or are blocked in them.
		hasResumed := func(c *client) bool { return c.unblock.Load() != nil || (!c.waiting.Load() && betweenRequests(c)) }
		awaitClients(paused, 100*time.Millisecond, hasResumed)
	}
	c.out.OK()
	return err
}

// awaitClients polls the clients until each has been seen ready, or until the timeout has passed.
func awaitClients(clients []*client, timeout time.Duration, ready func(*client) bool) {
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(time.Millisecond) {
		if clients = slices.DeleteFunc(clients, ready); len(clients) == 0 {
			return
		}
	}
}

func unpauseClients(s *Server, _ *client, _ [][]byte) (string, error) {
	s.paused.Swap(nil).end()
	return "", nil
}

// blocks reports whether the pause makes a command wait. queued holds the commands that EXEC would
// run.
func (p *pause) blocks(r *command.Runner, cmd *command.Command, queued []command.Request) bool {
	switch {
	case !p.onlyWrites:
		return !cmd.Has(command.NoPause)
	case cmd.Has(command.Executes):
		return slices.ContainsFunc(queued, func(q command.Request) bool { return r.EffectiveCommand(q.Command, q.Args).Replicates() })
	}
	return cmd.Replicates()
}

// awaitUnpaused waits until no pause blocks the command. It sets c.closing if the server stops
// first, or if the client has disconnected during the wait.
func (c *client) awaitUnpaused(cmd *command.Command) {
	s := c.server
	for !c.closing {
		p := s.paused.Load()
		if p == nil || !p.blocks(&c.runner, cmd, c.tx.queued) {
			return
		}
		if time.Now().Before(p.until) { // Send the replies to earlier requests before waiting.
			c.sender.Flush()
			c.flushBeforeWait()
		}
		c.beginWait()
		expiry := time.NewTimer(time.Until(p.until))
		select {
		case <-p.over:
		case <-expiry.C:
			// The first client to notice the expiry removes the pause, and wakes the other clients.
			removed := s.paused.CompareAndSwap(p, nil)
			if removed {
				p.end()
			}
		case <-s.host.Stopped.Done():
			c.sender.Flush()
			c.postponeRequest()
			c.closing = true
		}
		expiry.Stop()
		c.endWait()
		// As in Redis, drop the request of a client that has given up. A pop would otherwise take
		// an item that nobody receives.
		if rawsock.HungUp(c.conn) {
			c.hungUp, c.closing = true, true
		}
	}
}
