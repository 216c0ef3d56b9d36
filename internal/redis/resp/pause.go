// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// A pause suspends the clients of this node (CLIENT PAUSE). Each command checks it; no
// goroutine runs for it. It is immutable once published.
type pause struct {
	until      time.Time
	onlyWrites bool
	over       chan struct{} // closed by whichever goroutine takes it out of Server.paused
}

// end wakes all clients that wait for a pause, which may be nil.
func (p *pause) end() {
	if p != nil {
		close(p.over)
	}
}

// runClientPause is CLIENT PAUSE milliseconds [WRITE|ALL].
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

// pauseUntil begins a pause. If one is in force, the later end counts, and ALL wins over WRITE.
func (s *Server) pauseUntil(end time.Time, onlyWrites bool) {
	for {
		next := &pause{until: end, onlyWrites: onlyWrites, over: make(chan struct{})}
		last := s.paused.Load()
		if last != nil && time.Now().Before(last.until) { // one that is over stays until a command meets it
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
	_, err := hostAction(unpauseClients).runOnAllHosts(c, "unpause", nil)
	c.out.OK()
	return err
}

func unpauseClients(s *Server, _ *client, _ [][]byte) (string, error) {
	s.paused.Swap(nil).end()
	return "", nil
}

// blocks reports whether a command has to wait. queued is what EXEC would run.
func (p *pause) blocks(cmd *command.Command, queued []command.Request) bool {
	switch {
	case !p.onlyWrites:
		return !cmd.Has(command.NoPause)
	case cmd.Has(command.Executes):
		return slices.ContainsFunc(queued, func(q command.Request) bool { return q.Command.Replicates() })
	}
	return cmd.Replicates()
}

// awaitUnpaused blocks until no pause holds a command. If the server stops first, closing is set.
func (c *client) awaitUnpaused(cmd *command.Command) {
	s := c.server
	for !c.closing {
		p := s.paused.Load()
		if p == nil || !p.blocks(cmd, c.tx.queued) {
			return
		}
		if time.Now().Before(p.until) { // the replies to earlier requests do not wait
			c.sender.Flush()
			c.flushBeforeWait()
		}
		c.beginWait()
		expiry := time.NewTimer(time.Until(p.until))
		select {
		case <-p.over:
		case <-expiry.C:
			removed := s.paused.CompareAndSwap(p, nil)
			if removed {
				p.end()
			}
		case <-s.stopped.Done():
			c.sender.Flush()
			c.postponeRequest()
			c.closing = true
		}
		expiry.Stop()
		c.endWait()
	}
}
