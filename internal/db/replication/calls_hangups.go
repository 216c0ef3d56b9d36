// SPDX-License-Identifier: Apache-2.0

package replication

import "net"

// A request may wait for an item or for a primary until its client gives up. It must not run after that,
// because a pop cannot be undone. The goroutine that reads the client's connection may notice the hang-up
// too late. So this host polls the connections, and withdraws the requests of the clients that have gone,
// before anything that could make such a request run:
//
//   - before it sends requests, which may add items or be the waiting requests themselves;
//   - before it answers a probe, which may be a roll call (see roll_call.go);
//   - before it hands an item to its own request, if it has become the primary.

// A Client is the connection that waits for a call.
type Client struct {
	Conn   net.Conn
	Prompt bool // the request has just arrived; see Call.prompt
}

// HangUps finds the clients that have disconnected. Its methods are called under core.mu.
type HangUps interface {
	// Watch makes Poll call hungUp if the client has disconnected, until forget is called.
	Watch(client net.Conn, hungUp func()) (forget func())
	Poll()
	Close()
}

func (cs *Calls) watchClient(c *Call) {
	if c.client == nil {
		return
	}
	cs.watched++
	c.forgetClient = cs.core.config.HangUps.Watch(c.client, func() {
		c.withdrawn = true
		if cs.sent[c.id] == c {
			cs.sendWithdrawal(c)
		}
	})
}

func (cs *Calls) unwatchClient(c *Call) {
	if c.forgetClient != nil {
		c.forgetClient()
		c.forgetClient = nil
		cs.watched--
	}
}

// withdrawAbandoned withdraws the calls whose clients have disconnected.
func (cs *Calls) withdrawAbandoned() {
	if cs.watched > 0 {
		cs.core.config.HangUps.Poll()
	}
}

// Abandoned reports whether a request is from this host, and its client no longer waits for it. Other
// hosts withdraw such requests before they answer a roll call.
func (r *Request) Abandoned() bool {
	if !r.Local() {
		return false
	}
	cs := r.executor.calls
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	cs.withdrawAbandoned()
	c := cs.sent[r.id]
	return c == nil || c.withdrawn
}
