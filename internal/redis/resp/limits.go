// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"math"
	"time"

	"lateral/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
)

// What the memory limit means for one client: its limits, and how it uses its account of the budget.

// limits are those of Config, lowered to fit the memory limit. They do not change; the server replaces them.
type limits struct {
	request       int // 0: only those of package wire
	reply         int // of an exact region, and what is fetched for one
	unchecked     int // a reply that is sure to fit
	measured      int // see measureLimit
	unboundedRoom int // see keyspace.Config
	output        int
	pushes        int // beside the largest message
	transaction   int
	scripts       int
	tracking      int // bytes of the table of tracked keys
	clients       int
}

const (
	// memoryPerClient is the part of the memory limit that admits one client. An idle one takes a sixth of it.
	memoryPerClient = 128 << 10
	// memoryWaitTimeout is how long a client waits for memory that others hold. It outlasts the large command of another
	// client, which may itself wait for a primary.
	memoryWaitTimeout = time.Minute
	// maxHogSeconds is for how many seconds a client may do nothing with memory that others wait for.
	maxHogSeconds = 2
	// largeBufferDivisor is the part of the share from which a buffer is large.
	largeBufferDivisor = 16
	// nameOverhead is what the maps take for a subscription or a prefix.
	nameOverhead = 256
)

func limitsFor(c *Config, m *cache.MemoryStatus) *limits {
	l := &limits{reply: c.AnswerLimit, unchecked: c.AnswerLimit, scripts: 256 << 20, unboundedRoom: min(8<<30, math.MaxInt),
		output: c.OutputLimit, pushes: math.MaxInt, transaction: maxQueuedBytes,
		tracking: math.MaxInt, clients: math.MaxInt}
	if c.ClientCeiling > 0 {
		l.clients = c.ClientCeiling
	}
	if m.Limit == 0 {
		return l
	}
	share := int(min(m.ClientLimit, math.MaxInt))
	l.request = share / 3 * 2
	l.reply = min(l.reply, share/2)
	l.output = min(l.output, share/2)
	l.unchecked = min(l.reply, share/largeBufferDivisor)
	l.measured = int(min(m.Limit, math.MaxInt/2))
	l.unboundedRoom = share
	l.transaction = l.request
	l.scripts = min(l.scripts, share/2)
	l.pushes = max(share/4, 1<<20)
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

func (s *Server) replyLimit() int { return s.limits.Load().reply }

// scriptLimit returns the bytes that loaded scripts may take.
func (s *Server) scriptLimit() int { return s.limits.Load().scripts }

// admitReply is the wire.Writer.Admit of a client. A read outside a transaction is only measured at first, and claims
// its buffer afterwards.
func (c *client) admitReply(size int) error {
	if size <= c.measureLimit {
		return nil
	}
	return c.server.admitReply(c.session, size)
}

// admitReply returns why a session has no memory for a reply of a size.
func (s *Server) admitReply(ks *keyspace.Session, size int) error {
	// Without a limit a reply may have so many times the data, which RESP spells out at more length than memory does. A
	// longer one repeats values, by which a short request could take all of the machine's memory.
	const perData = 4
	most := int64(s.replyLimit()) + perData*s.space.Budget().Used()
	if s.budget.share.Load() == 0 && int64(size) > most {
		return wire.TooLong(int(most))
	}
	return ks.Reserve(wire.ReplyCopies * min(size, math.MaxInt/wire.ReplyCopies))
}

// checkLarge returns why a host has no room for a large request or transaction that has arrived.
func (c *client) checkLarge(cmd *command.Command, args [][]byte) error {
	executes := cmd.Has(command.Executes) && c.tx.runnable()
	if c.tx.open && !executes {
		return nil
	}
	bytes, stored := c.tx.work, 0
	if !executes {
		bytes, stored = cmd.Work(args)
	}
	if c.batch.forwardsWrites {
		stored = 0 // only the primary knows what it can evict
	}
	if c.batch.forwardsWrites && cmd.Has(command.Write) && !c.sendsInPlace(cmd, args) {
		bytes += wire.Size(args) // this host keeps its message while it receives the records
	}
	if c.server.isLarge(bytes) { // the claim may wait for the collector
		c.sender.Flush()
		c.session.MayWait()
	}
	err := c.session.ReserveToStore(bytes, stored)
	if err != nil || !executes {
		return err
	}
	c.tx.unpack()
	return c.checkRequest(cmd, args)
}

// sendsInPlace reports whether the buffer of a request becomes its message to the primary. A light host and a client
// that caches keys have more to do around a write.
func (c *client) sendsInPlace(cmd *command.Command, args [][]byte) bool {
	large := c.in.CanSurrender(args) && c.server.isLarge(c.in.Size())
	return large && forward.TravelsAsItIs(cmd) && !c.server.isLight() && !c.track.on
}

// extraRequest returns by how much a request or transaction may exceed its limit.
func (s *Server) extraRequest() int {
	const copies = 4 // the buffer, the message to the primary, the log, and the value
	most := int(min(s.extraBuffers()/copies, wire.MaxRequest))
	return max(most-s.limits.Load().request, 0)
}

// extraBuffers returns by how much the buffers of large requests and replies may exceed the share. It takes no lock.
func (s *Server) extraBuffers() int64 {
	budget := s.space.Budget()
	if !budget.Limited() {
		return 0
	}
	return budget.WorkRoom()
}

// maxClients is the option of that name, as far as descriptors and memory allow.
func (s *Server) maxClients() int {
	return min(int(s.settings.Get(setting.MaxClients).Number), s.limits.Load().clients)
}

func (s *Server) logFewerClients() {
	wanted, fitted := s.settings.Get(setting.MaxClients).Number, s.maxClients()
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
	c.in.Limit, c.out.Limit = l.request, l.unchecked
}

// requestRoom and replyRoom are a client as the wire.Room of its reader and its writer.
type (
	requestRoom client
	replyRoom   client
)

func (r *requestRoom) Reserve(size int) bool {
	c := (*client)(r)
	if c.server.isLarge(size) && !c.mayWait {
		return false
	}
	return c.reserve(requestBuffer, size)
}

// admitRequest is the wire.Reader.Admit of a client.
func (c *client) admitRequest(size int) error {
	if !c.server.isLarge(size) {
		c.server.space.Budget().Prepare(size)
		return nil
	}
	c.markWaiting() // the collector may take seconds, in which the client is not idle
	defer c.endWait()
	return c.session.Reserve(size)
}

func (r *replyRoom) Reserve(size int) bool {
	c := (*client)(r)
	switch {
	case c.reading == notReading:
		c.mayOverdraw = c.mayOverdraw || size > noWaitSize
		c.memory.charge(replyBuffer, size)
		return true
	case c.reading == firstRead && c.server.isLarge(size):
		// Measuring the reply first spares the buffers on the way, and all of them if it is too long.
		return false
	}
	return c.reserve(replyBuffer, size)
}

// reserve is called before a buffer is allocated that may wait.
func (c *client) reserve(kind bufferKind, size int) (granted bool) {
	c.mayOverdraw = c.mayOverdraw || size > noWaitSize
	return c.memory.reserve(kind, size, c.headroomFor(kind, size))
}

// headroomFor returns what the pool must have left beside a buffer that grows. It goes by the final size, so that
// clients with large requests wait for each other before they hold much.
func (c *client) headroomFor(kind bufferKind, size int) int {
	s := c.server
	switch {
	case kind == requestBuffer && s.isLarge(max(size, c.in.Expected())):
		return 2 * max(size, c.in.Expected()) // storing a value copies it into the region and into the change log
	case kind == queuedCommands && s.isLarge(2*size): // it may become as long as its limit
		return int(max(int64(s.limits.Load().transaction)-s.space.Budget().Unused()/4, 0))
	}
	return 0
}

// isLarge reports whether a buffer is a notable part of the memory limit.
func (s *Server) isLarge(size int) bool {
	share := s.budget.share.Load()
	return size > noWaitSize && share > 0 && int64(size) > share/largeBufferDivisor
}

// settleMemory ends a turn: it frees the buffers that are not worth keeping, and charges the others.
func (c *client) settleMemory() {
	tight := c.server.budget.tight()
	if c.in.Large() || (tight && c.in.Size() > unchargedSize) {
		c.batch = requestBatch{} // it refers to the buffer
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
		a.endOverdraft()
		c.mayOverdraw = a.sizes[requestBuffer]+a.sizes[queuedCommands] > 0
	}
}

func (c *client) namesSize() int {
	size := c.subscriptions.bytes + nameOverhead*c.subscriptions.count + c.tx.watched.Size()
	return size + totalLength(c.track.prefixes) + nameOverhead*len(c.track.prefixes)
}

// awaitMemory waits until a refused buffer may be asked for again. It returns false if no client has had its turn for
// memoryWaitTimeout.
func (c *client) awaitMemory() bool {
	c.markWaiting()
	defer c.endWait()
	ctx, cancel := c.server.untilStop(c.session.Context())
	defer cancel(nil)
	ctx, stop := context.WithTimeout(ctx, memoryWaitTimeout)
	defer stop()
	return c.memory.await(ctx)
}

// awaitReserved is reserve, after a wait if need be.
func (c *client) awaitReserved(kind bufferKind, size int) (granted bool) {
	for {
		granted = c.reserve(kind, size)
		if granted {
			return true
		}
		c.session.MayWait()
		c.flushBeforeWait()
		c.shrinkReplyBuffer()
		available := c.awaitMemory()
		if !available {
			return false
		}
	}
}

// shrinkReplyBuffer precedes a wait for memory, during which a client holds as little as it can.
func (c *client) shrinkReplyBuffer() {
	c.out.B = append([]byte(nil), c.out.B...)
	c.memory.charge(replyBuffer, cap(c.out.B))
}

// isHogging reports whether other clients wait for memory that this one has long done nothing with.
func (c *client) isHogging(now, unread int64) bool {
	idle := now-c.lastActive.Load() > maxHogSeconds && !c.waiting.Load()
	if unread <= maxHogSeconds && !idle {
		return false
	}
	if !c.memory.blocksOthers() {
		return false
	}
	if !c.output.empty() {
		return unread > maxHogSeconds
	}
	free := c.mu.TryLock() // else its request is being carried out
	if free {
		c.mu.Unlock()
	}
	return free
}
