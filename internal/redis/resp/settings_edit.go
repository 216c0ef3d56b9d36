// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lateral/internal/db/shared"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// Clients change the cluster's settings and users under a cluster-wide lock (shared.Lock). A
// transaction cannot wait while it runs, so it takes the lock before EXEC.

// editTimeout limits how long a change of settings waits for a primary, or for a host with a
// stalled disk.
const editTimeout = 10 * time.Second

// A settingsEdit reads the current users and settings, and returns the shared entries that change
// them.
type settingsEdit func(*userTable) ([]shared.Entry, error)

// editUsers applies a change to the cluster's users or settings. Outside a transaction, it waits
// until all hosts have the change.
func (c *client) editUsers(change settingsEdit) error {
	if c.session.Transaction().Active() {
		if c.access.execLock == nil {
			return keyspace.ErrLoading
		}
		return c.access.applyEdit(c.access.execLock, change)
	}
	ctx, cancel := context.WithTimeout(c.session.Context(), editTimeout)
	defer cancel()
	before, request := c.access.currentUser(), c.beginChange()
	c.beginWait()
	defer c.endWait()
	var refusal error
	err := c.server.config.Shared.WithLock(ctx, func(l *shared.Lock) error {
		if err := l.Reserve(ctx); err != nil {
			return err
		}
		if refusal = request.checkWanted(); refusal != nil {
			return refusal
		}
		// The client may have lost its permission while it waited for the lock.
		refusal = wire.Error("NOPERM nothing was changed, because the rules of this user have changed meanwhile")
		if !c.killed.Load() && c.access.currentUser().Permissions() == before.Permissions() {
			refusal = c.access.applyEdit(l, change)
		}
		return refusal
	})
	if err != nil && refusal == nil {
		return wire.Error("ERR " + err.Error())
	}
	return err
}

// applyEdit computes a change and stores it under the lock l. If the change revokes this client's
// own access, the client is closed only after its reply.
func (c *clientAccess) applyEdit(l *shared.Lock, change settingsEdit) error {
	entries, err := change(&c.client.server.users)
	if err != nil {
		return err
	}
	c.editsUsers.Store(true)
	err = putRecorded(c.client, l, entries)
	// If the change revoked this client's own access, leave editsUsers set, so that sweepClients
	// does not close the connection before the reply is sent.
	c.editsUsers.Store(c.client.killed.Load())
	c.client.closing = c.client.closing || c.client.killed.Load()
	return err
}

// editsSettings reports whether EXEC would run a command that calls editUsers, or that changes
// the function libraries.
func (tx *transaction) editsSettings() bool {
	if tx.changesLibraries {
		return tx.runnable()
	}
	return tx.runnable() && slices.ContainsFunc(tx.queued, func(q command.Request) bool {
		return q.Command.Has(command.Configures) && isOneOf(q.Args[1], "set setuser deluser")
	})
}

// execLocked runs the EXEC of a transaction that changes settings, while holding the settings lock.
// If the lock is unavailable, the transaction still runs, but those changes fail. A transaction
// that changes function libraries is refused instead, because its calls may depend on the change.
func (c *client) execLocked(cmd *command.Command, args [][]byte) {
	if c.sender != nil {
		c.sender.Flush()
	}
	c.access.execSaveErr = c.saveBeforeSet(c.tx.queuedSettings())
	defer func() { c.access.execSaveErr = nil }()
	// Wait for a primary, and for the end of a pause, before taking the lock.
	admitted := !c.tx.changesLibraries || c.admitFor(cmd, args, localOrPrimary)
	if !admitted {
		return
	}
	lock := c.lockSettings()
	if lock == nil && c.closing {
		c.endTransaction()
		return
	}
	if lock == nil && c.tx.changesLibraries {
		c.endTransaction()
		c.fail(command.Aborted(keyspace.ErrLoading))
		return
	}
	if lock != nil {
		defer func() { go c.server.unlockSettings(lock) }()
	}
	permitted := c.access.recheckACL(cmd, args)
	if permitted {
		c.access.execLock = lock
		c.route(cmd, args, nil)
		c.access.execLock = nil
		libraryHost{c}.storeDraft(lock)
	}
}

// lockSettings takes the cluster's settings lock, or returns nil if it cannot. It does not wait on
// a host that is partitioned from the primary. It sets c.closing if the client has disconnected
// during the wait.
func (c *client) lockSettings() *shared.Lock {
	s := c.server
	if !s.hasCurrentSettings() {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.session.Context(), editTimeout)
	defer cancel()
	request := c.beginChange()
	c.beginWait()
	defer c.endWait()
	lock, err := s.config.Shared.Lock(ctx)
	if err == nil {
		err = c.reserveForTransaction(ctx, lock)
	}
	if err = cmp.Or(request.checkWanted(), err); err == nil {
		return lock
	}
	if lock != nil {
		go s.unlockSettings(lock)
	}
	s.log.Warn("a transaction cannot change settings", "error", err)
	return nil
}

func (c *client) reserveForTransaction(ctx context.Context, lock *shared.Lock) error {
	if !c.tx.changesLibraries {
		return lock.Reserve(ctx)
	}
	return c.server.libraries.Reserve(ctx, lock, command.LibrariesAddedBy(c.tx.queued))
}

func (s *Server) unlockSettings(lock *shared.Lock) {
	ctx, cancel := context.WithTimeout(s.stopped, editTimeout)
	defer cancel()
	if err := lock.Unlock(ctx); err != nil {
		s.log.Warn("a transaction has changed settings, but not all hosts have confirmed the change", "error", err)
	}
}
