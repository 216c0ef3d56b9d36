// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/rdb"
)

// This file sends snapshots to clients: to "redis-cli --rdb" (SYNC), and to "lateral backup"
// (LATERAL.BACKUP).

// syncOptions holds the options that a client has set with REPLCONF.
type syncOptions struct {
	acceptsEOFMark bool // the file may end with a marker instead of starting with its length
	// the client is a Redis replica, which falls back to SYNC after PSYNC is refused
	replica       bool
	onlyLibraries bool // as with redis-cli --functions-rdb
}

const errReplica = wire.Error("ERR Redis replicas cannot connect to Lateral, whose hosts replicate among themselves: " +
	"take a snapshot with lateral backup or redis-cli --rdb (see docs/guide/backup.md)")

func runReplicaConfig(c *client, args [][]byte) error {
	if len(args)%2 == 0 {
		return command.ErrSyntax
	}
	for rest := args[1:]; len(rest) > 0; rest = rest[2:] {
		switch option, value := rest[0], rest[1]; {
		case wire.IsWord(option, "capa"):
			c.sync.acceptsEOFMark = c.sync.acceptsEOFMark || wire.IsWord(value, "eof")
		case wire.IsWord(option, "rdb-only"):
		case wire.IsWord(option, "rdb-filter-only") && wire.IsWord(value, "functions"):
			c.sync.onlyLibraries = true
		case wire.IsWord(option, "ack"): // REPLCONF ACK has no reply.
			return nil
		case wire.IsWord(option, "listening-port"), wire.IsWord(option, "ip-address"), wire.IsWord(option, "rdb-filter-only"):
			c.sync.replica = true
			return errReplica
		default:
			return wire.Error("ERR Unrecognized REPLCONF option: " + wire.Excerpt(string(option)))
		}
	}
	c.out.OK()
	return nil
}

// markSize is the length of the random marker that ends an RDB file whose length is not sent in
// advance.
const markSize = 40

func runSync(c *client, _ [][]byte) error {
	if c.sync.replica {
		return errReplica
	}
	return sendSnapshot(c, backup.Options{OnlyLibraries: c.sync.onlyLibraries}, func(to io.Writer, _ backup.Summary, write func(io.Writer) error) (failure error) {
		// A complete transfer counts as a save. An interrupted transfer is the client's failure,
		// and is not reported as a failed save.
		defer func() {
			if failure == nil && !c.sync.onlyLibraries {
				c.server.saver.endBackup(nil)
			}
		}()
		if c.sync.acceptsEOFMark {
			mark := (rand.Text() + rand.Text())[:markSize]
			fmt.Fprintf(to, "$EOF:%s\r\n", mark)
			if err := write(to); err != nil {
				return err
			}
			_, err := io.WriteString(to, mark)
			return err
		}
		// The client needs the length first, so encode the snapshot twice: once to count, and once
		// to send.
		var size byteCounter
		if err := write(&size); err != nil {
			return err
		}
		fmt.Fprintf(to, "$%d\r\n", size)
		return write(to)
	})
}

// runBackup implements LATERAL.BACKUP. It takes backup.Options as JSON, and replies with a
// backup.Summary as JSON, followed by the RDB file.
func runBackup(c *client, args [][]byte) error {
	var o backup.Options
	err := json.Unmarshal(args[1], &o)
	written := o.Version == 0 || o.Version == rdb.Valkey9 || (o.Version >= rdb.Redis6 && o.Version <= rdb.Redis74)
	if err != nil || !written || o.PrefixDatabase < 0 {
		return command.ErrSyntax
	}
	return sendSnapshot(c, o, func(to io.Writer, plan backup.Summary, write func(io.Writer) error) error {
		summary, _ := json.Marshal(plan)
		fmt.Fprintf(to, "$%d\r\n%s\r\n", len(summary), summary)
		return write(to)
	})
}

// sendSnapshot takes a snapshot, calls frame to send it in the caller's format, and marks the
// connection for closing. Only one snapshot is sent at a time, because each retains the old
// versions of the keys written in the meantime.
func sendSnapshot(c *client, o backup.Options, frame func(to io.Writer, _ backup.Summary, write func(io.Writer) error) error) error {
	s := c.server
	if s.config.Snapshot == nil {
		return errNoBackups
	}
	if err := s.checkOwnsKeys(); err != nil {
		return err
	}
	defer beginLongCommand(c)()
	ctx := s.stopped
	select {
	case s.sending <- struct{}{}:
		defer func() { <-s.sending }()
	case <-ctx.Done():
		return finishLongCommand(c, "", context.Cause(ctx))
	}
	// Only trusted clients get the settings and users, which include password hashes.
	take := s.Snapshot
	if c.trusted {
		take = s.backupSnapshot
	}
	s.saver.beginBackup()
	snapshot, err := take(ctx)
	if err != nil {
		return finishLongCommand(c, "", err)
	}
	defer snapshot.Close()
	plan, err := snapshot.Plan(ctx, o)
	if err != nil {
		return finishLongCommand(c, "", err)
	}
	// Once the transfer starts, an error can no longer be sent as a reply.
	c.closing = true
	err = frame(pacedOutput{c}, plan, func(to io.Writer) error { return snapshot.Write(ctx, to, o, plan) })
	if err != nil {
		s.log.Warn("snapshot not sent", "client", c.String(), "error", err)
		return nil
	}
	s.log.Info("snapshot sent", "client", c.String(), "keys", plan.Keys, "loaded_by", plan.Version.Servers(), "notes", plan.Notes)
	return nil
}

// pacedOutput writes to a client no faster than the client reads.
type pacedOutput struct{ c *client }

func (o pacedOutput) Write(b []byte) (int, error) {
	o.c.output.drain()
	sent := o.c.write(b, false)
	if !sent {
		return 0, net.ErrClosed
	}
	return len(b), nil
}

type byteCounter int64

func (n *byteCounter) Write(b []byte) (int, error) {
	*n += byteCounter(len(b))
	return len(b), nil
}

func runLayout(c *client, _ [][]byte) error {
	if c.server.config.RegionStatus == nil {
		return errNoBackups
	}
	// The layout lists only open databases. An import selects a database and then asks for its
	// region, but SELECT does not open a database that has never been written.
	if c.session.InVacant() {
		c.session.OpenSelected()
	}
	layout := backup.LayoutOf(c.server.space, c.server.config.RegionStatus)
	layout.LoadsFiles, layout.Renumbers, layout.KeysOnly = true, true, true
	layout.Functions = c.server.sharesLibraries()
	if c.server.archive != nil {
		layout.NotKept = c.server.archive.WhyNotKept()
	}
	// Report only half of the request size limit, because RESTORE makes several copies of its
	// argument.
	layout.MaxRequest = min(cmp.Or(c.in.Limit/2, wire.MaxBulk)+c.server.extraRequest()/2, wire.MaxBulk)
	text, err := json.Marshal(layout)
	c.out.Bytes(text)
	return err
}

// Trusted returns a listener whose clients have all permissions without a password. The caller must
// ensure that only the service's own OS user can connect to it.
func Trusted(ln net.Listener) net.Listener { return trustedListener{ln} }

type trustedListener struct{ net.Listener }
