// SPDX-License-Identifier: Apache-2.0

// Package migration moves keys to another server, as MIGRATE does. Redis stops all clients for that. A
// migration is instead a client of both servers, and so works in every mode: it watches a key, copies it, and
// removes it unless it was written meanwhile.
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

// A Request says which keys go where.
type Request struct {
	Address       string
	Database      int64         // there
	Timeout       time.Duration // of each wait for that server
	Copy, Replace bool
	Login         []string // the arguments of AUTH
	Keys          []string
}

// Run moves keys of a database of the local server, and returns the reply of MIGRATE. An error that is a
// respclient.Error begins with its code.
func (r *Request) Run(ctx context.Context, local net.Conn, database int) (status string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the remote connection
	m := &mover{Request: r, local: respclient.New(local, 0)}
	return m.run(ctx, database)
}

type mover struct {
	*Request
	local, remote *respclient.Conn // the second is nil until there is a key to send
	version       rdb.Version      // that the remote server loads; 0 until a value needs more than all do
}

// targetError is an error reply of the remote server, after which the other keys are still moved.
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

// maxAttempts is how often a key is sent that is written all the time.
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
		if payload.Null() && sent { // the copy must not bring back a key that a client has removed
			return true, m.doRemote("DEL", key)
		}
		if payload.Null() {
			return false, nil
		}
		err = m.send(ctx, key, ttl, payload.Text, m.Replace || sent)
		if err != nil || m.Copy {
			return true, err
		}
		removed, err := m.local.Pipeline([]string{"MULTI"}, []string{"DEL", key}, []string{"EXEC"})
		if err != nil {
			return true, err
		}
		if !removed[2].Null() {
			return true, removed[2].Err()
		}
	}
	return true, errors.New("the key is being written all the time; the target has an older copy of it")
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

// connect sends nothing that the client has chosen before the other side has answered as Redis does. So
// MIGRATE cannot be made to send requests to servers of other protocols.
func (m *mover) connect(ctx context.Context) error {
	dialer := net.Dialer{Timeout: m.Timeout}
	conn, err := dialer.DialContext(ctx, "tcp", m.Address)
	if errors.Is(err, syscall.ECONNREFUSED) { // Redis notices that at its first write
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
	if target, ok := err.(targetError); ok { // no key can be sent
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

// convert returns a payload in a version that the remote server loads.
func (m *mover) convert(payload string) (string, error) {
	if rdb.PayloadVersion(payload) == rdb.Redis6 {
		return payload, nil
	}
	if m.version == 0 {
		info, _ := m.remote.Do("INFO", "server") // it may be forbidden; the next request meets any other error too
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
		return "", targetError{errors.New("the target's hash fields have no lifetimes")}
	}
	return borrow.String(converted), nil
}
