// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/library"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/wire"
)

// Clients change the cluster's settings and users under a cluster-wide lock (settingstore.Lock). A
// transaction cannot wait while it runs, so it takes the lock before EXEC.

// editTimeout limits how long a change of settings waits for a primary, or for a host with a
// stalled disk.
const editTimeout = 10 * time.Second

// A settingsEdit reads the current users and settings, and returns the shared entries that change
// them.
type settingsEdit func(*acl.Table) ([]settingstore.Entry, error)

// editUsers applies a change to the cluster's users or settings, and waits until all working hosts have
// the change. In a transaction, it only changes the transaction's draft.
func (c *Client) editUsers(change settingsEdit) error {
	if c.session.Transaction().Active() {
		if c.execLock == nil {
			return keyspace.ErrLoading
		}
		return c.applyEdit(change, c.putDraft)
	}
	ctx, cancel := context.WithTimeout(c.session.Context(), editTimeout)
	defer cancel()
	before, checkWanted := c.conn.User(), c.beginChange()
	defer c.conn.BeginWait()()
	var refusal error
	err := c.server.host.Shared.WithLockLikeKeys(ctx, func(l *settingstore.Lock) error {
		if err := l.Reserve(ctx); err != nil {
			return err
		}
		if refusal = checkWanted(); refusal != nil {
			return refusal
		}
		// The client may have lost its permission while it waited for the lock.
		refusal = wire.Error("NOPERM nothing was changed, because the rules of this user have changed meanwhile")
		if !c.conn.IsRevoked() && c.conn.User().Permissions() == before.Permissions() {
			refusal = c.applyEdit(change, func(entries ...settingstore.Entry) error { return c.putRecorded(ctx, l, entries) })
		}
		return refusal
	})
	if err != nil && refusal == nil && !errors.Is(err, cache.ErrDiskFault) {
		return wire.Error("ERR " + err.Error())
	}
	return err
}

// applyEdit computes a change and stores it with put.
func (c *Client) applyEdit(change settingsEdit, put func(...settingstore.Entry) error) error {
	entries, err := change(c.Users())
	if err != nil {
		return err
	}
	if err := c.CheckInCharge(); err != nil && slices.ContainsFunc(entries, changesUsers) {
		return err
	}
	return put(entries...)
}

func changesUsers(e settingstore.Entry) bool {
	return strings.HasPrefix(e.Name, settingstore.AccessPrefix)
}

// EditsSettings reports whether a request may change the cluster's settings or users. A transaction with such
// a request, or with one that changes function libraries, needs BeforeExec, LockForExec and AfterExec.
func EditsSettings(q command.Request) bool {
	return q.Command.Has(command.Configures) && isOneOf(q.Args[1], "set setuser deluser")
}

// BeforeExec saves the keys that the CONFIG SET commands of a transaction may evict.
func (c *Client) BeforeExec(queued []command.Request) {
	var pairs [][]byte
	for _, q := range queued {
		if q.Command.Has(command.Configures) && wire.IsWord(q.Args[1], "set") && len(q.Args)%2 == 0 {
			pairs = append(pairs, q.Args[2:]...)
		}
	}
	c.execSaveErr = c.saveBeforeSet(pairs)
}

// AfterExec ends what BeforeExec has begun, and releases the lock of LockForExec in the background.
func (c *Client) AfterExec() {
	if c.execLock != nil {
		go c.server.unlockSettings(c.execLock)
	}
	c.execLock, c.execSaveErr = nil, nil
}

// LockForExec takes the cluster's settings lock for a transaction, and returns an error if the transaction must
// be refused. It does not wait on a host that is partitioned from the primary.
//
// If the lock is unavailable, the transaction still runs, and only its changes of settings and users fail. A
// transaction that changes function libraries is refused instead, because its calls may depend on the change.
// Any transaction is refused if no disk can store its changes.
func (c *Client) LockForExec(queued []command.Request, changesLibraries bool) (refusal error) {
	s := c.server
	if changesLibraries {
		refusal = keyspace.ErrLoading
	}
	if !s.host.HasCurrentSettings() {
		return refusal
	}
	ctx, cancel := context.WithTimeout(c.session.Context(), editTimeout)
	defer cancel()
	checkWanted := c.beginChange()
	defer c.conn.BeginWait()()
	lock, err := s.host.Shared.Lock(ctx)
	if err == nil && changesLibraries {
		err = s.host.Libraries.Reserve(ctx, lock, command.LibrariesAddedBy(queued))
	} else if err == nil {
		err = lock.Reserve(ctx)
	}
	if err == nil {
		err = lock.TestDisks(ctx)
		refusal = err
	} else if errors.Is(err, cache.ErrDiskFault) {
		refusal = err
	}
	if abandoned := checkWanted(); abandoned != nil {
		err, refusal = abandoned, abandoned
	}
	if err == nil {
		c.execLock = lock
		return nil
	}
	if lock != nil {
		go s.unlockSettings(lock)
	}
	s.host.Logger.Warn("a transaction cannot change settings", "error", err)
	return refusal
}

func (s *Server) unlockSettings(lock *settingstore.Lock) {
	ctx, cancel := context.WithTimeout(s.host.Stopped, editTimeout)
	defer cancel()
	if err := lock.Unlock(ctx); err != nil {
		s.host.Logger.Warn("a transaction has changed settings, but not all hosts have confirmed the change", "error", err)
	}
}

// A client that gives up on a change of settings, users or libraries usually makes a newer change
// on another connection or host. The abandoned change must not take effect after that. So it is
// dropped, like a write to a key, if its client has disconnected while it waited.

const (
	// hangUpGrace is how long a change may wait although its client has disconnected. It serves
	// clients that close their connection without waiting for the reply, as nc does.
	hangUpGrace = 100 * time.Millisecond
	// recoveryTime is how long a host grants no hangUpGrace after it was unable to serve. The
	// requests that it reads in this time may have waited in their sockets throughout the outage.
	recoveryTime = 5 * time.Second
)

const errAbandoned = wire.Error("ERR nothing was changed, because the client has closed its connection")

// beginChange is called when a client asks for a change under the settings lock. checkWanted returns errAbandoned
// if the change must be dropped. Its caller must have called BeginWait, and must not wait again before it stores
// the change.
func (c *Client) beginChange() (checkWanted func() error) {
	var graceEnds time.Time
	if !c.conn.WasDelayedWithin(recoveryTime) {
		graceEnds = time.Now().Add(hangUpGrace)
	}
	return func() error {
		if time.Now().Before(graceEnds) || !c.conn.HasHungUp() {
			return nil
		}
		return errAbandoned
	}
}

// wait calls f while the client holds no lock.
func (c *Client) wait(timeout time.Duration, f func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(c.session.Context(), timeout)
	defer cancel()
	defer c.conn.BeginWait()()
	err = f(ctx)
	if errors.Is(err, replication.ErrBusy) {
		return keyspace.ErrScriptBusy
	}
	return err
}

// ChangeLibraries stores a change of the function libraries. Package library describes the guarantees.
func (c *Client) ChangeLibraries(edit library.Edit) error {
	checkWanted := c.beginChange()
	editIfWanted := func(s *library.Set) (*library.Set, error) {
		if err := checkWanted(); err != nil {
			return nil, err
		}
		return edit(s)
	}
	return c.wait(library.ChangeTimeout, func(ctx context.Context) error { return c.server.host.Libraries.Change(ctx, editIfWanted) })
}

// AwaitLibraries waits until this host has the current libraries.
func (c *Client) AwaitLibraries() error {
	o := c.server.host.Replicator
	if o == nil || !o.HasView() || o.Reads.HasLease() {
		return nil
	}
	// The primary's libraries arrive before any of its replies.
	return c.wait(library.ChangeTimeout, c.server.host.Shared.AwaitCurrent)
}

// RemoteCall returns the slow function that another host is running, or nil.
func (c *Client) RemoteCall() (call *library.Call) {
	peers := c.server.host.Bus
	if !peers.Linked() {
		return nil
	}
	// FUNCTION STATS must answer even if some host does not, so errors are ignored.
	c.wait(host.ReceiptTimeout, func(ctx context.Context) error {
		replies, err := peers.Survey(ctx, 0, verbSlowCall, "")
		for i := 0; i < len(replies) && call == nil; i++ {
			json.Unmarshal([]byte(replies[i].Text), &call)
		}
		return err
	})
	return call
}
