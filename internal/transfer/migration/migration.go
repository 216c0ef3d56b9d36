// SPDX-License-Identifier: Apache-2.0

// Package migration implements the MIGRATE command, which moves keys to another server. Redis
// blocks all clients while it does that. This package instead acts as a client of both servers, and
// so works in every region mode. It watches a key, copies it, and removes it locally unless it was
// written in the meantime.
package migration

import (
	"context"
	"errors"
	"net"
	"strconv"
	"syscall"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
)

// A Request holds the arguments of a MIGRATE command.
type Request struct {
	Address       string
	Database      int64         // the database on the remote server
	Timeout       time.Duration // limits each wait for the remote server
	Copy, Replace bool
	Login         []string // the arguments of AUTH
	Keys          []string
}

// Run moves the keys from a database of the local server, and returns the status reply of MIGRATE.
// An error of type respclient.Error starts with its Redis error code.
func (r *Request) Run(ctx context.Context, local net.Conn, database int) (status string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the remote connection
	m := &mover{Request: r, local: respclient.New(local, 0)}
	return m.run(ctx, database)
}

type mover struct {
	*Request
	local, remote *respclient.Conn // remote is nil until there is a key to send
	// the RDB version that the remote server supports; 0 until a value needs more than Redis 6
	version rdb.Version
}

// A targetError is a failure that affects only one key, usually an error reply from the remote
// server. The remaining keys are still moved.
type targetError struct{ error }

func (m *mover) run(ctx context.Context, database int) (status string, err error) {
	_, err = m.local.Do("SELECT", strconv.Itoa(database))
	status = "NOKEY"
	var refused error
	for i := 0; i < len(m.Keys) && err == nil; i++ {
		var found bool
		found, err = m.move(ctx, m.Keys[i])
		if found {
			status = "OK"
		}
		if target, ok := err.(targetError); ok {
			if refused == nil {
				refused = target.error
			}
			err = nil
		}
	}
	if err == nil {
		err = refused
	}
	return status, err
}

// maxAttempts is how many times a key is sent if it keeps changing during the move.
const maxAttempts = 10

func (m *mover) move(ctx context.Context, key string) (found bool, err error) {
	for try := range maxAttempts {
		sent := try > 0
		read, err := m.local.Pipeline([]string{"UNWATCH"}, []string{"WATCH", key}, []string{"PTTL", key}, []string{"DUMP", key})
		if err == nil {
			err = respclient.Reply{Items: read}.Err()
		}
		if err != nil {
			return false, err
		}
		ttl, payload := read[2].Int(), read[3]
		// a client has deleted the key since the last attempt, so delete the remote copy
		if payload.Null() && sent {
			return true, m.doRemote("DEL", key)
		}
		if payload.Null() {
			return false, nil
		}
		err = m.send(ctx, key, ttl, payload.Text, m.Replace || sent)
		if err != nil || m.Copy {
			return true, err
		}
		// Delete the local key. If it was written since WATCH, EXEC returns null and the key is
		// sent again.
		removed, err := m.local.Pipeline([]string{"MULTI"}, []string{"DEL", key}, []string{"EXEC"})
		if err != nil {
			return true, err
		}
		if !removed[2].Null() {
			return true, removed[2].Err()
		}
	}
	return true, errors.New("the key has too many concurrent writes; the target has an older copy of it")
}

func (m *mover) send(ctx context.Context, key string, ttl int64, payload string, replace bool) error {
	if m.remote == nil {
		if err := m.connect(ctx); err != nil {
			return err
		}
	}
	payload, err := m.convert(payload)
	if err != nil {
		return err
	}
	if ttl < 0 {
		ttl = 0
	} else {
		ttl = max(ttl, 1)
	}
	request := []string{"RESTORE", key, strconv.FormatInt(ttl, 10), payload}
	if replace {
		request = append(request, "REPLACE")
	}
	return m.doRemote(request...)
}

// connect dials the remote server, authenticates and selects the database. It sends no
// client-chosen data until the server has answered a PING like Redis. This prevents MIGRATE from
// being used to send requests to servers of other protocols.
func (m *mover) connect(ctx context.Context) error {
	dialer := net.Dialer{Timeout: m.Timeout}
	conn, err := dialer.DialContext(ctx, "tcp", m.Address)
	if errors.Is(err, syscall.ECONNREFUSED) { // Redis reports a refused connection as a write error
		return respclient.Error("IOERR error or timeout writing to target instance")
	}
	if err != nil {
		return respclient.Error("IOERR error or timeout connecting to the client")
	}
	m.remote = respclient.New(conn, m.Timeout)
	context.AfterFunc(ctx, m.remote.Close)
	pong, err := m.remote.Do("PING")
	if pong.Text != "PONG" && !respclient.Is(err, "NOAUTH") && !respclient.Is(err, "NOPERM") {
		return errIO
	}
	err = m.logIn()
	if err == nil {
		err = m.doRemote("SELECT", strconv.FormatInt(m.Database, 10))
	}
	if target, ok := err.(targetError); ok { // unwrap the error, so that it stops the whole migration
		return target.error
	}
	return err
}

func (m *mover) logIn() error {
	if m.Login == nil {
		return nil
	}
	return m.doRemote(append([]string{"AUTH"}, m.Login...)...)
}

const errIO = respclient.Error("IOERR error or timeout reading to target instance")

func (m *mover) doRemote(words ...string) error {
	_, err := m.remote.Do(words...)
	if refusal, ok := err.(respclient.Error); ok {
		return targetError{respclient.Error("ERR Target instance replied with error: " + string(refusal))}
	}
	if err != nil {
		return errIO
	}
	return nil
}

// convert re-encodes a DUMP payload in an RDB version that the remote server can load.
func (m *mover) convert(payload string) (string, error) {
	if rdb.PayloadVersion(payload) == rdb.Redis6 {
		return payload, nil
	}
	if m.version == 0 {
		// INFO may be forbidden, and any other error will recur on the next request
		info, _ := m.remote.Do("INFO", "server")
		m.version = rdb.VersionOf(info.Field("redis_version"), info.Field("valkey_version"))
	}
	if m.version == 0 {
		return payload, nil
	}
	value, err := rdb.OpenPayload(borrow.Bytes(payload), rdb.MaxPiece)
	if err != nil {
		return "", err
	}
	converted, err := rdb.AppendPayload(make([]byte, 0, len(payload)+len(payload)/16), &value, m.version)
	if err != nil {
		return "", targetError{errors.New("the target does not support TTLs on hash fields")}
	}
	return borrow.String(converted), nil
}
