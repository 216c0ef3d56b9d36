// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// newTable returns the full command table: the commands of package command, plus the commands that
// need a connection, plus the optional commands of that kind.
func newTable(optional ...command.Command) *command.Table {
	return command.NewTable(map[string][]command.Command{
		command.GroupTransactions: transactionCommands(),
		command.GroupPubSub:       pubsubCommands(),
		command.GroupConnection:   slices.Concat(connectionCommands(), diagnosisCommands(), optional),
		command.GroupBackup:       backupCommands(),
	})
}

// connectionFlags must be set on every command whose Control comes from onClient. They keep the
// command from running in scripts and on other hosts, where there is no client and replies go to a
// different writer.
const connectionFlags = command.Connection | command.NoScript

// onClient adapts a function that writes its reply to c.out, for use as a Command.Control.
func onClient(run func(c *client, args [][]byte) error) func(*command.Runner, *wire.Writer, [][]byte) error {
	return func(r *command.Runner, _ *wire.Writer, args [][]byte) error {
		return run(r.Host.(commandHost).c, args)
	}
}

// serverFlags are the flags of a command that reports on the client's host. In a script, the
// command reports on the host that runs the script.
const serverFlags = command.Connection

// onServer adapts a function that needs only the Server, for use as the Control of a command with
// serverFlags.
func onServer(run func(s *Server, w *wire.Writer, args [][]byte) error) func(*command.Runner, *wire.Writer, [][]byte) error {
	return func(r *command.Runner, w *wire.Writer, args [][]byte) error { return run(serverOf(r), w, args) }
}

func serverOf(r *command.Runner) *Server { return r.Table.Server.(*Server) }

// commandHost adapts a client to the Host interface of package command.
type commandHost struct{ c *client }

func (h commandHost) Failed(err error) {
	if h.c.session.Attempt().Active() { // The error abandons the attempt, and reaches no client.
		return
	}
	_, overLimit := err.(wire.LimitError)
	if overLimit || errors.Is(err, cache.ErrTooLarge) {
		h.c.server.counts.over.Add(1)
	}
	if errors.Is(err, cache.ErrLoading) {
		h.c.server.logLoading(err)
	}
}

func (h commandHost) AdmitFromScript(cmd *command.Command, args [][]byte) error {
	c := h.c
	if attempt := c.session.Attempt(); attempt.Active() {
		if !cmd.RunsInAttempt(args) {
			return attempt.Abandon()
		}
		return nil
	}
	if c.sender != nil && c.server.router.Forwards() && forward.ReachOf(c.session, cmd, args).Forwarded() {
		return keyspace.ErrCrossRegion
	}
	if c.server.config.Replicator != nil && !c.session.WritePermit.Held() {
		if err := c.admitToDatabase(cmd, args); err != nil {
			return err
		}
	}
	if err := redis.CheckWritable(c.session, cmd, args); err != nil {
		return err
	}
	c.beforeNested(cmd, args)
	c.server.monitors.showFromScript(c, cmd, args)
	return nil
}

func (h commandHost) Interruptible(ctx context.Context) (context.Context, func()) {
	return h.c.awaitPeers(ctx)
}

func (h commandHost) Subscribed() bool { return h.c.subscriptions.count > 0 }

func (h commandHost) Publish(args [][]byte, shard bool) (int, error) {
	c := h.c
	if err := c.server.checkRole(); err != nil {
		return 0, err
	}
	return c.server.broker.publish(c.session, args, shard, false, c.peers.noteMessage)
}

func (h commandHost) Watch(w *wire.Writer, keys [][]byte) error {
	if h.c.tx.open {
		return wire.Error("ERR WATCH inside MULTI is not allowed")
	}
	w.OK()
	return h.c.tx.watched.Add(h.c.session, keys)
}

func (h commandHost) Unwatch() { h.c.tx.watched = keyspace.Watchlist{} }

func (h commandHost) ShareScript(change command.ScriptChange, source string) {
	h.c.peers.note(h.c.server.config.Bus.Request(verbScript+string(change), source))
}
