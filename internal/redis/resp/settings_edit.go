// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"slices"
	"time"

	"lateral/internal/db/shared"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// Clients change the cluster's settings and users under the lock of package shared. A transaction cannot wait, so it
// gets the lock before EXEC.

// editTimeout bounds the wait for a primary, and for a host whose disk hangs.
const editTimeout = 10 * time.Second

// An settingsEdit reads the users and settings in force, and returns the entries that change them.
type settingsEdit func(*userTable) ([]shared.Entry, error)

// editUsers makes a change, and outside a transaction waits until all hosts have it.
func (c *client) editUsers(change settingsEdit) error {
	if c.session.Transaction().Active() {
		if c.access.execLock == nil {
			return keyspace.ErrLoading
		}
		return c.access.applyEdit(c.access.execLock, change)
	}
	ctx, cancel := context.WithTimeout(c.session.Context(), editTimeout)
	defer cancel()
	before := c.access.currentUser()
	c.beginWait()
	defer c.endWait()
	var refusal error
	err := c.server.config.Shared.WithLock(ctx, func(l *shared.Lock) error {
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

func (c *clientAccess) applyEdit(l *shared.Lock, change settingsEdit) error {
	entries, err := change(&c.client.server.users)
	if err != nil {
		return err
	}
	c.editsUsers.Store(true)
	err = l.Put(entries...)
	c.editsUsers.Store(c.client.killed.Load()) // a later sweep must not take its reply either
	c.client.closing = c.client.closing || c.client.killed.Load()
	return err
}

// editsSettings reports whether EXEC would carry out a command that calls editUsers.
func (tx *transaction) editsSettings() bool {
	return tx.runnable() && slices.ContainsFunc(tx.queued, func(q command.Request) bool {
		return q.Command.Has(command.Configures) && isOneOf(q.Args[1], "set setuser deluser")
	})
}

// execLocked is route for the EXEC of a transaction that changes settings. Without the lock those changes fail.
func (c *client) execLocked(cmd *command.Command, args [][]byte) {
	if c.sender != nil {
		c.sender.Flush()
	}
	lock := c.lockSettings()
	if lock != nil {
		defer func() { go c.server.unlockSettings(lock) }()
	}
	permitted := c.access.recheckACL(cmd, args)
	if permitted {
		c.access.execLock = lock
		c.route(cmd, args, nil)
		c.access.execLock = nil
	}
}

// lockSettings returns nil at once on a host that is cut off from the primary.
func (c *client) lockSettings() *shared.Lock {
	s := c.server
	if s.space.Regions().AnyOrdered() && !s.config.Replicator.Reads.Current() && !s.relays() {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.session.Context(), editTimeout)
	defer cancel()
	c.beginWait()
	defer c.endWait()
	lock, err := s.config.Shared.Lock(ctx)
	if err != nil {
		s.log.Warn("a transaction cannot change settings", "error", err)
	}
	return lock
}

func (s *Server) unlockSettings(lock *shared.Lock) {
	ctx, cancel := context.WithTimeout(s.stopped, editTimeout)
	defer cancel()
	if err := lock.Unlock(ctx); err != nil {
		s.log.Warn("a transaction has changed settings", "error", err)
	}
}
