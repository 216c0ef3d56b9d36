// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"net"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/migration"
	"lateral/internal/transfer/respclient"
)

// This file implements the commands that only parse their arguments, and pass the work to another package.

const migrateOptions = 6 // the index of the first option of MIGRATE

// migratedKeys returns the indexes of the first and last key in a MIGRATE request.
func migratedKeys(args [][]byte) (first, last int) {
	for i := migrateOptions; i < len(args); i++ {
		switch {
		case wire.IsWord(args[i], "auth"):
			i++
		case wire.IsWord(args[i], "auth2"):
			i += 2
		case wire.IsWord(args[i], "keys"):
			return i + 1, len(args) - 1
		}
	}
	return 3, 3
}

func parseMigration(args [][]byte) (*migration.Request, error) {
	m := &migration.Request{Address: net.JoinHostPort(string(args[1]), string(args[2])), Keys: textsOf(args[3:4])}
	for rest := args[migrateOptions:]; len(rest) > 0; {
		used := 1
		switch word := rest[0]; {
		case wire.IsWord(word, "copy"):
			m.Copy = true
		case wire.IsWord(word, "replace"):
			m.Replace = true
		case wire.IsWord(word, "auth") && len(rest) > 1:
			m.Login, used = textsOf(rest[1:2]), 2
		case wire.IsWord(word, "auth2") && len(rest) > 2:
			m.Login, used = textsOf(rest[1:3]), 3
		case !wire.IsWord(word, "keys"):
			return nil, command.ErrSyntax
		case len(args[3]) > 0:
			return nil, wire.Error("ERR When using MIGRATE KEYS option, the key argument must be set to the empty string")
		default:
			m.Keys, used = textsOf(rest[1:]), len(rest)
		}
		rest = rest[used:]
	}
	timeout, err := command.ParseInt(args[5])
	if err != nil {
		return nil, err
	}
	m.Timeout = time.Second
	if timeout > 0 {
		m.Timeout = time.Duration(min(timeout, time.Hour.Milliseconds())) * time.Millisecond
	}
	m.Database, err = command.ParseInt(args[4])
	return m, err
}

func runMigrate(c *Client, args [][]byte) error {
	m, err := parseMigration(args)
	if err != nil {
		return err
	}
	if err := c.session.SelectErr(); err != nil {
		return err
	}
	defer c.conn.BeginLongCommand()()
	ctx := c.session.Context()
	// The migration reads and deletes the local keys as an ordinary client would, through an
	// in-memory connection.
	local, hangUp, err := c.server.connections.DialSelf(ctx)
	if err != nil {
		return c.answer(nil, err)
	}
	status, err := m.Run(ctx, local, c.session.Database().Index)
	hangUp()
	if refusal, ok := err.(respclient.Error); ok {
		err = wire.Error(refusal)
	}
	return c.answer(status, err)
}

// A failoverRequest holds the arguments of FAILOVER.
type failoverRequest struct {
	host    string        // the new primary; "" means any host
	timeout time.Duration // 0 means no timeout
}

// parseFailover parses the arguments of FAILOVER. The port is validated but not used, because the
// host name alone identifies the service.
func parseFailover(args [][]byte) (r failoverRequest, err error) {
	// FAILOVER replies only when it has finished, so there is nothing to abort.
	if len(args) == 1 && wire.IsWord(args[0], "abort") {
		return r, wire.Error("ERR No failover in progress.")
	}
	for len(args) > 0 && err == nil {
		switch {
		case wire.IsWord(args[0], "to") && len(args) > 2 && r.host == "" && len(args[1]) > 0:
			r.host = string(args[1])
			_, err = command.ParseInt(args[2])
			args = args[3:]
		case wire.IsWord(args[0], "timeout") && len(args) > 1 && r.timeout == 0:
			r.timeout, err = parseFailoverTimeout(args[1])
			args = args[2:]
		default:
			err = command.ErrSyntax
		}
	}
	return r, err
}

func parseFailoverTimeout(word []byte) (time.Duration, error) {
	ms, err := command.ParseInt(word)
	if err == nil && ms <= 0 {
		err = wire.Error("ERR FAILOVER timeout must be greater than 0")
	}
	return time.Duration(min(ms, time.Hour.Milliseconds())) * time.Millisecond, err
}

// RunFailover implements FAILOVER.
func RunFailover(c *Client, args [][]byte) error {
	request, err := parseFailover(args[1:])
	if err != nil {
		return err
	}
	if c.server.host.Failover == nil {
		return wire.Error("ERR FAILOVER requires connected replicas.")
	}
	ctx := c.session.Context()
	if request.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, request.timeout)
		defer cancel()
	}
	defer c.conn.BeginWait()()
	if _, err := c.server.host.Failover(ctx, request.host); err != nil {
		return wire.Error("ERR " + err.Error())
	}
	c.out.OK()
	return nil
}

func runTier(c *Client, args [][]byte) error {
	if c.server.host.Tier == nil {
		return wire.Error("ERR this listener cannot change the tier")
	}
	defer c.conn.BeginLongCommand()()
	return c.answer(c.server.host.Tier(c.server.host.Stopped, args[1]))
}
