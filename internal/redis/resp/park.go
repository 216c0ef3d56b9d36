// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/handover"
	"lateral/internal/redis/wire"
)

// At a restart the server parks its clients between two requests, where a stop would close them. A request that
// waits and has had no effect is given back to the client's input, with those behind it. A parked client still gets
// messages, until HandOver passes it to the next process. resume.go has the other side.

// A Handover is what a server passes to the next one.
type Handover struct {
	*handover.State
	Conns []net.Conn // of State.Clients
}

const (
	// parkedBuffers bounds the buffers of all parked clients without a memory limit, since each is copied several times.
	// Those of at most unchargedSize do not count.
	parkedBuffers = 64 << 20
	// parkedWaitTime is how long WAIT may go on at a restart. The next process would not know the writes that it waits for.
	parkedWaitTime = time.Second
)

// parking has the clients that wait for HandOver.
type parking struct {
	enabled atomic.Bool
	bytes   atomic.Int64 // of their buffers

	mu      sync.Mutex // guards the fields below; no other lock is taken under it
	clients []*client
	state   handover.State // without clients and scripts
}

// restartState is what a client needs to outlast its server's process.
type restartState struct {
	listener string // see Config.Listeners; "" if the client cannot be kept
	parked   atomic.Bool

	// The client's lock guards these.
	state           *handover.Client // from the end of its last request on; nil if it is not to be kept
	wait            *command.Request // its last wait for an item
	deadline        int64            // of that wait, in ms since 1970; 0 if it has no timeout
	resumedDeadline int64            // the deadline that the current request had in the last process, or 0
}

// ParkClients makes the stop that follows keep the connections of Config.Listeners for HandOver.
func (s *Server) ParkClients() { s.parking.enabled.Store(true) }

// mayPark reports whether the client is to be kept at the stop.
func (c *client) mayPark() bool {
	return c.server.parking.enabled.Load() && c.restart.listener != ""
}

// mustPark reports whether that stop has begun.
func (c *client) mustPark() bool { return c.mayPark() && c.server.stopping() }

// postponeRequest ends the work of a client that has to be parked, before its current request has had an effect. It
// reports whether it has. No commands may be pending.
func (c *client) postponeRequest() bool {
	if !c.mustPark() || c.closing {
		return false
	}
	c.postponeBatch(0)
	return true
}

// postponeWait is postponeRequest for a read that has waited for an item. One that another member has handed back is
// still pending. It is kept only after the end of its batch, since the current request may have been pending too.
func (c *client) postponeWait() {
	handedBack := c.sender.Pending()
	if handedBack && !(c.sender.OnePending() && len(c.batch.pending) == 0) {
		return
	}
	postponed := c.postponeRequest()
	if !postponed {
		return
	}
	k := &c.restart
	k.state.Blocked, k.state.Deadline = true, k.deadline
	if handedBack {
		k.state.Input = c.appendRequest(nil, k.wait.Command, k.wait.Args)
	}
}

// postponeRemaining ends the work of a client that has to be parked, after its current request.
func (c *client) postponeRemaining() {
	c.sender.Flush()
	if !c.closing {
		c.postponeBatch(1)
	}
}

// postponeBatch keeps the requests of the batch from the current one on, except for the first few.
func (c *client) postponeBatch(done int) {
	state := c.snapshot()
	for i := done; i < len(c.batch.pending); i++ {
		state.Input = c.appendRequest(state.Input, c.batch.command(i), c.batch.pending[i])
	}
	c.restart.state, c.closing = state, true
}

// appendRequest encodes one as the client could have sent it. cmd is nil for an unknown command.
func (c *client) appendRequest(b []byte, cmd *command.Command, args [][]byte) []byte {
	w := wire.Writer{B: b}
	w.Array(len(args))
	for i, arg := range args {
		if i == 0 && cmd != nil {
			arg = c.nameAsSent(arg)
		}
		w.Bytes(arg)
	}
	return w.B
}

// nameAsSent returns the name by which the client has called a command, which rename-command may have changed.
func (c *client) nameAsSent(resolved []byte) []byte {
	for sent, name := range c.renames {
		if name != "" && strings.EqualFold(name, string(resolved)) {
			return []byte(sent)
		}
	}
	return resolved
}

// noteWait records a wait for an item, and returns its timeout. One that a restart has interrupted keeps its deadline.
func (k *restartState) noteWait(q *command.Request, timeout time.Duration) time.Duration {
	k.wait, k.deadline = q, 0
	if timeout <= 0 {
		return timeout
	}
	if k.resumedDeadline != 0 {
		timeout = min(timeout, max(time.Until(time.UnixMilli(k.resumedDeadline)), time.Millisecond))
	}
	k.deadline = time.Now().Add(timeout).UnixMilli()
	return timeout
}

// snapshot returns the state of the client without its buffers.
func (c *client) snapshot() *handover.Client {
	l := c.access.login.Load()
	state := &handover.Client{
		ID: c.id, Listener: c.restart.listener, Age: c.server.uptimeSeconds.Load() - c.born,
		Authenticated: c.authenticated, User: []byte(c.user()), Password: l.password[:],
		Database: c.session.Database().Index, RESP3: c.out.RESP3, Monitors: c.monitoring.Load(),
		Name: []byte(c.name.String()), LibName: []byte(c.libName.String()), LibVersion: []byte(c.libVersion.String()),
	}
	switch c.replyMode {
	case replyOff:
		state.Replies = handover.RepliesOff
	case replySkipNext, replySkipping:
		state.Replies = handover.SkipsNext
	}
	for kind, names := range c.subscriptions.names {
		for name := range names {
			state.Subscriptions[kind] = append(state.Subscriptions[kind], []byte(name))
		}
	}
	if t := &c.track; t.on {
		state.Tracking = &handover.Tracking{Broadcast: t.broadcast, NoLoop: t.noLoop, OptIn: t.optIn, OptOut: t.optOut, Excepted: t.excepted, Redirect: t.redirect}
		for _, prefix := range t.prefixes {
			state.Tracking.Prefixes = append(state.Tracking.Prefixes, []byte(prefix))
		}
	}
	if c.tx.open {
		state.Transaction = &handover.Transaction{Failed: c.tx.failed}
		c.tx.unpack()
		for _, q := range c.tx.queued {
			state.Transaction.Queued = append(state.Transaction.Queued, q.Args)
		}
	}
	for key := range c.tx.watched.All() {
		name, _ := keyspace.ClientKey(key.Name)
		state.Watches, state.WatchedKey = true, []byte(name)
		break
	}
	return state
}

// park keeps a client whose requests have ended at the stop, and reports whether it has.
func (c *client) park() bool {
	if !c.mustPark() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	k, p := &c.restart, &c.server.parking
	if !c.closing {
		k.state = c.snapshot()
	}
	if k.state == nil || !c.isResumable() {
		return false
	}
	size := len(k.state.Input) + c.in.Buffered() + c.early.Len() + c.tx.bytes + c.output.pending()
	reserved := p.reserve(size, cmp.Or(c.server.budget.share.Load()/4, parkedBuffers))
	if !reserved {
		c.server.log.Warn("RESP client closed at the restart: its buffers are too large to be kept", "client", c.String(), "bytes", size)
		return false
	}
	k.parked.Store(true)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clients = append(p.clients, c)
	return true
}

// isResumable is false for a client with some state that handover.Client lacks.
func (c *client) isResumable() bool {
	transfers := c.upload.file != nil || c.upload.job != nil || c.sync != syncOptions{}
	refused := c.in.Skipping() || c.session.SelectErr() != nil || c.sender.Refuses(c.server.primary)
	return !c.hungUp && !transfers && !refused
}

func (p *parking) reserve(size int, limit int64) bool {
	if size <= unchargedSize {
		return true
	}
	total := p.bytes.Add(int64(size))
	if total > limit {
		p.bytes.Add(-int64(size))
	}
	return total <= limit
}

// finishParking follows the last reply, while the node is still linked.
func (s *Server) finishParking() {
	if !s.parking.enabled.Load() {
		return
	}
	s.tracking.invalidateAll() // no change is reported until the next process serves, so nothing may stay cached
	state := handover.State{Node: uint64(s.config.Bus.Node())}
	if s.subscribers.any() {
		ctx, cancel := context.WithTimeout(context.Background(), receiptTimeout)
		defer cancel()
		peers, ok := s.config.Bus.RecordMissed(ctx)
		state.Recorded = ok
		for _, node := range peers {
			state.Peers = append(state.Peers, uint64(node))
		}
	}
	s.parking.mu.Lock()
	defer s.parking.mu.Unlock()
	s.parking.state = state
}

func (s *subscribers) any() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.names[byChannel])+len(s.names[byPattern])+len(s.names[byShardChannel]) > 0
}

func (t *tracking) invalidateAll() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.invalidateAllLocked()
}

// HandOver returns the parked clients, whose connections are the caller's from then on. Run must have returned and
// the node must be closed, since it runs the scripts of other hosts until then, which may publish.
func (s *Server) HandOver() Handover {
	s.parking.mu.Lock()
	state, parked := s.parking.state, s.parking.clients
	s.parking.clients = nil
	s.parking.mu.Unlock()
	s.mu.Lock()
	state.LastID = s.lastID
	s.mu.Unlock()
	s.scripts.Export(func(change command.ScriptChange, source string) {
		state.Scripts = append(state.Scripts, handover.Script{Change: string(change), Source: []byte(source)})
	})
	h := Handover{State: &state}
	for _, c := range parked {
		open := c.takeBuffers()
		if !open {
			c.disconnect()
			continue
		}
		h.Clients, h.Conns = append(h.Clients, *c.restart.state), append(h.Conns, c.conn)
	}
	return h
}

// takeBuffers completes the state of a parked client, and ends all use of its connection. It reports whether that is open.
func (c *client) takeBuffers() (open bool) {
	state := c.restart.state
	c.mu.Lock()
	sent := c.pushes.send()
	state.Output, open = c.output.takeUnsent()
	state.Input = append(c.in.AppendBuffered(state.Input), c.early.Bytes()...)
	c.mu.Unlock()
	c.pushes.close()
	if !sent || !open || c.killed.Load() {
		return false
	}
	if c.socket != nil {
		c.socket.Unregister() // its deadlines end with that
		return !c.socket.Closed()
	}
	return c.conn.SetDeadline(time.Time{}) == nil
}
