// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"net"
	"time"

	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/migration"
	"lateral/internal/transfer/respclient"
)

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

func runMigrate(c *client, args [][]byte) error {
	m, err := parseMigration(args)
	if err != nil {
		return err
	}
	if err := c.session.SelectErr(); err != nil {
		return err
	}
	defer beginLongCommand(c)()
	ctx := c.session.Context()
	// The migration reads and deletes the local keys as an ordinary client would, through an
	// in-memory connection.
	near, far := net.Pipe()
	inner := c.server.addClient(ctx, far, connectionOrigin{trusted: true})
	if inner == nil {
		return finishLongCommand(c, "", wire.Error("ERR max number of clients reached"))
	}
	inner.counters.internal = true
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		inner.serveInGoroutine(nil)
		inner.disconnect()
	}()
	status, err := m.Run(ctx, near, c.session.Database().Index)
	near.Close()
	<-ended
	if refusal, ok := err.(respclient.Error); ok {
		err = wire.Error(refusal)
	}
	return finishLongCommand(c, status, err)
}
