// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"slices"

	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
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
		c.counters.queued++
		c.acknowledge("QUEUED")
		return
	}
	if err := redis.CheckWritable(c.session, cmd, args); err != nil {
		c.refuse(cmd, args, err)
		return
	}
	prefetchClusterInfo(c, cmd)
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
	c.counters.queued++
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
	c.track.forgetCaching()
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
