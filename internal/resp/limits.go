// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"math"
	"time"

	"lateral/cache"
	"lateral/internal/resp/command"
	"lateral/internal/resp/wire"
)

// What the memory limit means for one client: its limits, and how it uses its account of the budget.

// limits are those of Config, lowered to fit the memory limit. They do not change; the server replaces them.
type limits struct {
	request     int // 0: only those of package wire
	reply       int
	output      int
	pushes      int
	transaction int
	tracking    int // bytes of the table of tracked keys
	clients     int
}

const (
	// memoryPerClient is the part of the memory limit that admits one client. An idle one takes a sixth of it.
	memoryPerClient = 128 << 10
	// roomTime is how long a client waits for memory that others hold. It outlasts hogTime.
	roomTime = 10 * time.Second
	// hogTime is for how many seconds a client may do nothing with memory that others wait for.
	hogTime = 2
	// nameOverhead is what the maps take for a subscription or a prefix.
	nameOverhead = 256
)

func limitsFor(c *Config, m *cache.MemoryStatus) *limits {
	l := &limits{reply: c.AnswerLimit, output: c.OutputLimit, pushes: c.PushLimit, transaction: maxQueuedBytes,
		tracking: math.MaxInt, clients: math.MaxInt}
	if c.ClientCeiling > 0 {
		l.clients = c.ClientCeiling
	}
	if m.Limit == 0 {
		return l
	}
	share := int(min(m.ClientLimit, math.MaxInt))
	l.request = share / 2
	l.reply = min(l.reply, share/2)
	l.output = min(l.output, share/2)
	l.transaction = min(l.transaction, share/2)
	l.pushes = min(l.pushes, max(share/4, command.MaxMessage+wire.FlushSize)) // the largest message is still delivered
	l.tracking = share / 4
	l.clients = int(min(int64(l.clients), m.Limit/memoryPerClient))
	return l
}

func (s *Server) memoryStatus() cache.MemoryStatus {
	if s.config.Limit == nil {
		return cache.MemoryStatus{}
	}
	return s.config.Limit.Status()
}

// fitLimits follows the memory limit.
func (s *Server) fitLimits() {
	m := s.memoryStatus()
	s.limits.Store(limitsFor(&s.config, &m))
	s.budget.setShare(m.ClientLimit)
}

// maxClients is the option of that name, as far as descriptors and memory allow.
func (s *Server) maxClients() int {
	return min(int(s.options.maxClients.Load()), s.limits.Load().clients)
}

func (s *Server) logFewerClients() {
	wanted, fitted := s.options.maxClients.Load(), s.maxClients()
	switch {
	case int64(fitted) == wanted:
	case fitted == s.config.ClientCeiling:
		s.log.Warn("maxclients is lowered to fit the limit of open files; raise that with LimitNOFILE or ulimit -n",
			"maxclients", fitted, "wanted", wanted)
	default:
		s.log.Info("maxclients is lowered to fit maxmemory", "maxclients", fitted, "wanted", wanted)
	}
}

// closeForMemory disconnects a client that the budget has removed.
func (c *client) closeForMemory(held int64) {
	s := c.server
	s.counts.slow.Add(1)
	allowed := s.memoryLog.allow(time.Second)
	if allowed {
		s.log.Warn("RESP client closed: the clients' share of maxmemory is used up, and it held most",
			"client", c.String(), "held", held, "share", s.budget.share.Load())
	}
	closeAtOnce(c.conn)
}

// adoptLimits is called before the client's requests are parsed.
func (c *client) adoptLimits() {
	l := c.server.limits.Load()
	c.in.Limit, c.out.Limit = l.request, l.reply
}

// requestRoom and replyRoom are a client as the wire.Room of its reader and its writer.
type (
	requestRoom client
	replyRoom   client
)

func (r *requestRoom) Reserve(size int) bool {
	r.mayOverdraw = r.mayOverdraw || size > promptSize
	return r.memory.reserve(requestBuffer, size)
}

func (r *replyRoom) Reserve(size int) bool {
	r.mayOverdraw = r.mayOverdraw || size > promptSize
	if !r.repeatable {
		r.memory.charge(replyBuffer, size)
		return true
	}
	granted := r.memory.reserve(replyBuffer, size)
	r.lackedRoom = !granted
	return granted
}

// settleMemory ends a turn: it frees the buffers that are not worth keeping, and charges the others.
func (c *client) settleMemory() {
	tight := c.server.budget.tight()
	if c.in.Large() || (tight && c.in.Size() > unchargedSize) {
		c.batch = batch{} // it refers to the buffer
		c.in.Shrink()
	}
	if tight && len(c.out.B) == 0 && cap(c.out.B) > unchargedSize {
		c.out.B = nil
	}
	if c.early.Len() == 0 && c.early.Cap() > unchargedSize {
		c.early = bytes.Buffer{}
	}
	a := &c.memory
	a.charge(requestBuffer, c.in.Size())
	a.charge(replyBuffer, cap(c.out.B))
	a.charge(earlyBuffer, c.early.Cap())
	a.charge(queuedCommands, c.tx.bytes)
	a.charge(registeredNames, c.namesSize())
	if c.mayOverdraw {
		a.repay()
		c.mayOverdraw = a.sizes[requestBuffer]+a.sizes[queuedCommands] > 0
	}
}

func (c *client) namesSize() int {
	size := c.subscriptions.bytes + nameOverhead*c.subscriptions.count + c.tx.watched.Size()
	return size + totalLength(c.track.prefixes) + nameOverhead*len(c.track.prefixes)
}

// awaitMemory waits until a refused buffer may be asked for again. It returns false after a deadline,
// which it sets if that is zero.
func (c *client) awaitMemory(deadline *time.Time) bool {
	if deadline.IsZero() {
		*deadline = time.Now().Add(roomTime)
	}
	c.waiting.Store(true)
	defer c.endWait()
	ctx, cancel := c.server.untilStop(c.session.Context())
	defer cancel(nil)
	ctx, stop := context.WithDeadline(ctx, *deadline)
	defer stop()
	return c.memory.await(ctx)
}

// runRead runs a command that only reads. If other clients hold the memory for its reply, it runs again
// when they have freed it.
func (c *client) runRead(cmd *command.Command, args [][]byte) (from int) {
	var deadline time.Time
	for {
		from = len(c.out.B)
		c.repeatable = true
		c.runner.Run(cmd, &c.out, args)
		c.repeatable = false
		if !c.lackedRoom {
			return from
		}
		c.lackedRoom = false
		c.session.MayWait()
		c.out.B = bytes.Clone(c.out.B)
		c.memory.charge(replyBuffer, cap(c.out.B))
		c.flushBeforeWait()
		available := c.awaitMemory(&deadline)
		if !available {
			from = len(c.out.B)
			c.fail(wire.ErrNoRoom)
			return from
		}
		c.share(cmd)
	}
}

// reserveQueue reports whether the transaction may have a size, after a wait if need be.
func (c *client) reserveQueue(size int) bool {
	c.mayOverdraw = c.mayOverdraw || size > promptSize
	var deadline time.Time
	for {
		granted := c.memory.reserve(queuedCommands, size)
		if granted {
			return true
		}
		c.session.MayWait()
		c.flushBeforeWait()
		available := c.awaitMemory(&deadline)
		if !available {
			return false
		}
	}
}

// isHogging reports whether other clients wait for memory that this one has long done nothing with.
func (c *client) isHogging(now, unread int64) bool {
	idle := now-c.lastActive.Load() > hogTime && !c.waiting.Load()
	if unread <= hogTime && !idle {
		return false
	}
	if !c.memory.blocksOthers() {
		return false
	}
	if !c.output.empty() {
		return unread > hogTime
	}
	free := c.mu.TryLock() // else its request is being carried out
	if free {
		c.mu.Unlock()
	}
	return free
}
