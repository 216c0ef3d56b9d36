// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"encoding/binary"
	"fmt"
	"slices"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/admin"
	"lateral/internal/redis/resp/pubsub"
	"lateral/internal/redis/wire"
)

func transactionCommands() []command.Command {
	return []command.Command{
		{Name: "MULTI", Arity: 1, Flags: connectionFlags | command.NoQueue | command.Queues, Control: onClient(runMulti),
			Summary: "starts a transaction"},
		{Name: "EXEC", Arity: 1, Flags: connectionFlags | command.NoQueue | command.Executes, Control: onClient(runExec),
			Summary: "runs the queued commands of a transaction"},
		{Name: "DISCARD", Arity: 1, Flags: connectionFlags | command.NoQueue, Control: onClient(runDiscard),
			Summary: "discards a transaction"},
	}
}

// A transaction holds the commands that a client has queued since MULTI, and the keys that it
// watches.
type transaction struct {
	open    bool
	failed  bool              // a request was refused since MULTI, so EXEC will fail
	queued  []command.Request // the commands queued since MULTI, with copies of their arguments
	packed  packedQueue       // the commands after the first maxUnpacked
	bytes   int               // the size of queued and packed together
	work    int               // the bytes of working memory needed to run the commands
	watched keyspace.Watchlist

	selected         *int // the database of the last queued SELECT, or nil
	changesLibraries bool // a queued command may change the function libraries
}

// The limits of a transaction.
const (
	// maxQueuedBytes is the size limit when there is no memory limit. It equals Redis's limit on a
	// client's query buffer.
	maxQueuedBytes = 1 << 30
	requestBytes   = 32 // overhead counted for each queued command
	sliceHeader    = 24 // overhead counted for each argument
)

// runnable reports whether EXEC would run the queued commands.
func (tx *transaction) runnable() bool { return tx.open && !tx.failed }

// onlyStores reports whether the transaction only stores strings, as when a cache is filled.
func (tx *transaction) onlyStores() bool {
	return !slices.ContainsFunc(tx.queued, func(q command.Request) bool { return !q.Command.Has(command.Stores) })
}

func runMulti(c *client, _ [][]byte) error {
	if c.tx.open {
		return wire.Error("ERR MULTI calls can not be nested")
	}
	c.tx.open, c.peerClientLists = true, nil
	c.acknowledge("OK")
	return nil
}

// tryQueueBehindPending handles MULTI, or a command to be queued, while earlier commands are still
// pending for the primary. It does not wait for their replies, so pipelined transactions share a
// round trip. It returns false for any other request.
func (c *client) tryQueueBehindPending(cmd *command.Command, args [][]byte) (taken bool) {
	switch {
	case !c.pendingForPrimary():
		return false
	case c.tx.open && !cmd.Has(command.NoQueue):
		c.queue(cmd, args)
		return true
	case !c.tx.open && cmd.Has(command.Queues):
		// MULTI only sets a flag, which is not worth two readings of the clock.
		c.stopwatch.settle()
		c.stopwatch.lap.Add(cmd, 1, false)
		c.stopwatch.lap.Close(&c.stopwatch, 0, args, 0)
		return runMulti(c, args) == nil
	}
	return false
}

// acknowledge writes a status reply, after the replies of any pending forwarded commands.
func (c *client) acknowledge(status string) {
	if c.sender.Pending() {
		c.sender.Acknowledge(status)
		return
	}
	c.out.Simple(status)
}

// queue adds a command to the open transaction, or refuses it.
func (c *client) queue(cmd *command.Command, args [][]byte) {
	if c.tx.failed { // as in Redis, nothing is kept for an EXEC that will be refused
		c.counters.Queued++
		c.acknowledge("QUEUED")
		return
	}
	if err := redis.CheckWritable(c.session, cmd, args); err != nil {
		c.refuse(cmd, args, err)
		return
	}
	c.server.info.BeforeQueueing(c.session, cmd)
	listed, err := prefetchClientList(c, cmd, args)
	if err != nil {
		c.refuse(cmd, args, err)
		return
	}
	// Enforce the size limit of a transaction, which available working memory may raise.
	size, most := c.tx.bytes+listed+c.tx.sizeOf(args), c.server.limits.Load().transaction
	if size > most {
		most = min(most+c.server.extraRequest(), max(most, maxQueuedBytes))
	}
	if size > most {
		c.refuse(cmd, args, wire.LimitError(fmt.Sprintf("OOM the transaction exceeds the limit of %d MiB: %s", most>>20, wire.Remedy)))
		return
	}
	granted := c.awaitReserved(queuedCommands, size)
	if !granted {
		c.refuse(cmd, args, wire.ErrNoBufferMemory)
		return
	}
	// After each MiB, check that the host has memory for EXEC, which needs at least as much again.
	// A transaction that is too large then fails early.
	if size>>20 > c.tx.bytes>>20 {
		c.sender.Flush()
		c.session.MayWait()
		if err := c.session.Reserve(size); err != nil {
			c.refuse(cmd, args, err)
			return
		}
	}
	c.tx.bytes = size
	c.tx.add(cmd, args)
	c.counters.Queued++
	c.acknowledge("QUEUED")
}

// endTransaction discards the open transaction, which cannot run. If no transaction is open, it
// keeps the watched keys.
func (c *client) endTransaction() {
	if c.tx.open {
		c.tx = transaction{}
	}
}

func runDiscard(c *client, _ [][]byte) error {
	if !c.tx.open {
		return wire.Error("ERR DISCARD without MULTI")
	}
	c.tx = transaction{}
	c.out.OK()
	return nil
}

func runExec(c *client, _ [][]byte) error {
	tx := c.tx
	if !tx.open {
		return wire.Error("ERR EXEC without MULTI")
	}
	c.tx = transaction{}
	if tx.failed {
		return wire.Error("EXECABORT Transaction discarded because of previous errors.")
	}
	if len(tx.queued) > command.ManyWords {
		c.session.MayWait()
	}
	// Nothing may wait under the command lock, so fetch all keys first.
	err := command.Preview(c.session, tx.queued, func(q command.Request) error { return c.fetchMissingKeys(q.Command, q.Args) })
	if err != nil {
		keyspace.TakeMiss(c.session)
		return err
	}
	tx.watched.EnsureFetched(c.session)
	if !c.session.Missed() {
		err = tx.run(c)
	}
	// Restore the transaction, because the caller will run EXEC again.
	if c.session.Transaction().Cancelled() || c.session.Missed() {
		c.tx = tx
		return nil
	}
	c.caching = pubsub.Caching{}
	return err
}

// run executes the queued commands atomically, or replies with null if a watched key has changed.
func (tx *transaction) run(c *client) error {
	return c.runner.Exec(&c.out, tx.queued, func() error {
		tx.watched.EnsureFetched(c.session)
		if err := tx.watched.TierError(c.session); err != nil {
			return command.Aborted(err)
		}
		if tx.watched.Changed() {
			// The null reply depends on the watched keys, so it must wait for their uncommitted
			// writes.
			for key := range tx.watched.All() {
				c.session.WritePermit.NoteRead(key)
			}
			c.out.NullArray()
			return nil
		}
		err := c.runner.RunQueued(&c.out, tx.queued, func(q command.Request) {
			c.server.monitors.show(c, q.Command, q.Args)
			c.beforeNested(q.Command, q.Args)
		})
		// A peer may invalidate a watched key while the transaction runs. The value stored for that
		// key is then stale, and is dropped.
		if tx.onlyStores() && tx.watched.Size() > 0 {
			watched := tx.watched
			c.session.Transaction().AtCommit(0, func() { watched.DropInvalidated(c.session) })
		}
		return err
	})
}

// runTransaction runs a request that takes the command lock itself, such as a script or EXEC. If the request
// only reads, it may share the lock, with two exceptions: MONITOR would show the commands of a repeated run
// twice, and a shared run does not notice changes of watched keys.
func (c *client) runTransaction(cmd *command.Command, args [][]byte) {
	c.session.SharesTransactions = !c.server.monitors.active.Load() && (!c.tx.open || c.tx.watched.Size() == 0)
	c.runner.Run(cmd, &c.out, args)
	c.session.SharesTransactions = false
}

// beforeNested records the reads of a command inside a transaction or script, for client-side
// caching and for the commit wait. It is called before the command runs.
func (c *client) beforeNested(cmd *command.Command, args [][]byte) {
	c.pubsub.TrackReads(cmd, args)
	if c.session.WritePermit.ReadsMayWait() {
		redis.NoteReads(c.session, cmd, args)
	}
}

// editsSettings reports whether EXEC would run a command that changes settings, users or function libraries.
func (tx *transaction) editsSettings() bool {
	return tx.runnable() && (tx.changesLibraries || slices.ContainsFunc(tx.queued, admin.EditsSettings))
}

// execLocked runs the EXEC of a transaction that changes settings, while holding the settings lock.
func (c *client) execLocked(cmd *command.Command, args [][]byte) {
	if c.sender != nil {
		c.sender.Flush()
	}
	c.admin.BeforeExec(c.tx.queued)
	defer c.admin.AfterExec()
	// Wait for a primary, and for the end of a pause, before taking the lock.
	admitted := !c.tx.changesLibraries || c.admitFor(cmd, args, localOrPrimary)
	if !admitted {
		return
	}
	switch refusal := c.admin.LockForExec(c.tx.queued, c.tx.changesLibraries); {
	case refusal != nil && c.closing: // The client has disconnected during the wait.
		c.endTransaction()
	case refusal != nil:
		c.endTransaction()
		c.fail(command.Aborted(refusal))
	case c.access.recheckACL(cmd, args):
		login, queued := c.access.login.Load(), c.tx.queued
		c.route(cmd, args, nil)
		outcome, err := c.admin.StoreChanges()
		if c.access.login.Load() != login {
			c.access.renewLogin(outcome.IsDropped)
		}
		if outcome.ChangedUsers {
			repeatKills(c, queued)
		}
		if err != nil {
			forwardClient{c}.CloseInDoubt(err)
			closeAtOnce(c.conn)
		}
	}
}

// has reports whether a queued command has one of the flags.
func (tx *transaction) has(flags command.Flag) bool {
	for q := range tx.each {
		if q.Command.Has(flags) {
			return true
		}
	}
	return false
}

// maxUnpacked is how many commands of a transaction are stored as command.Request values. Later
// commands are packed, because a short command takes several times its size as a Request, and it is
// not yet known whether the transaction fits in memory.
const maxUnpacked = 1024

// A packedQueue stores commands compactly. Each is encoded as its index in rows, its number of
// words, and each word as a length-prefixed text.
type packedQueue struct {
	chunks       [][]byte
	rows         []*command.Command
	count, words int
}

const packedChunk = 64 << 10

func (tx *transaction) length() int { return len(tx.queued) + tx.packed.count }

// isLarge reports whether the transaction is so large that EXEC must first reserve memory with
// client.checkLarge.
func (tx *transaction) isLarge() bool {
	return tx.packed.count > 0 || tx.work > wire.MaxKeptBuffer
}

// sizeOf returns the bytes that a command would take if it were queued next.
func (tx *transaction) sizeOf(args [][]byte) int {
	if len(tx.queued) < maxUnpacked {
		return requestBytes + wire.Size(args) + sliceHeader*len(args)
	}
	return 2 + wire.Size(args) + len(args)
}

// add queues a copy of a command.
func (tx *transaction) add(cmd *command.Command, args [][]byte) {
	tx.noteQueued(cmd, args)
	if len(tx.queued) >= maxUnpacked {
		tx.packed.add(cmd, args)
		return
	}
	kept := make([][]byte, len(args))
	for i, arg := range args {
		kept[i] = borrow.Append([]byte{}, borrow.String(arg))
	}
	tx.queued = append(tx.queued, command.Request{Command: cmd, Args: kept})
}

// databaseOfNext returns the database in which the next command would run, given the database that
// was selected before MULTI.
func (tx *transaction) databaseOfNext(before int) int {
	if tx.selected != nil {
		return *tx.selected
	}
	return before
}

// noteQueued updates what the transaction records about its commands.
func (tx *transaction) noteQueued(cmd *command.Command, args [][]byte) {
	if database := cmd.DatabaseAfter(-1, args); database >= 0 {
		tx.selected = new(database)
	}
	tx.changesLibraries = tx.changesLibraries || cmd.ChangesLibraries(args)
	size := wire.Size(args)
	tx.work += size + requestBytes + sliceHeader*len(args) // for the message to the primary and the argument slices
	if cmd.Has(command.Write) {
		bytes, _ := cmd.EstimateMemory(args)
		tx.work += bytes
	}
}

func (q *packedQueue) add(cmd *command.Command, args [][]byte) {
	row := slices.Index(q.rows, cmd)
	if row < 0 {
		row, q.rows = len(q.rows), append(q.rows, cmd)
	}
	most, last := wire.Size(args)+binary.MaxVarintLen32*(2+len(args)), len(q.chunks)-1
	if last < 0 || cap(q.chunks[last])-len(q.chunks[last]) < most {
		q.chunks = append(q.chunks, make([]byte, 0, max(most, packedChunk)))
		last++
	}
	b := binary.AppendUvarint(binary.AppendUvarint(q.chunks[last], uint64(row)), uint64(len(args)))
	for _, arg := range args {
		b = valuecodec.AppendText(b, borrow.String(arg))
	}
	q.chunks[last], q.count, q.words = b, q.count+1, q.words+len(args)
}

// unpack decodes the packed commands and appends them to tx.queued.
func (tx *transaction) unpack() {
	q := tx.packed
	tx.packed, tx.queued = packedQueue{}, slices.Grow(tx.queued, q.count)
	words := make([][]byte, 0, q.words)
	for r := range q.each {
		words = append(words, r.Args...)
		r.Args = slices.Clip(words[len(words)-len(r.Args):])
		tx.queued = append(tx.queued, r)
	}
}

// each yields all queued commands. A request's slice of arguments is valid until the next request.
func (tx *transaction) each(yield func(command.Request) bool) {
	for _, q := range tx.queued {
		if !yield(q) {
			return
		}
	}
	tx.packed.each(yield)
}

func (q *packedQueue) each(yield func(command.Request) bool) {
	var next command.Request
	for _, chunk := range q.chunks {
		for r := (valuecodec.Reader{Rest: borrow.String(chunk)}); r.Rest != ""; {
			next.Command, next.Args = q.rows[r.Uvarint()], next.Args[:0]
			for range r.Uvarint() {
				next.Args = append(next.Args, borrow.Bytes(r.Text()))
			}
			if !yield(next) {
				return
			}
		}
	}
}
