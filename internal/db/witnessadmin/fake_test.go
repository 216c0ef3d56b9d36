// SPDX-License-Identifier: Apache-2.0

package witnessadmin_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"sync"

	"lateral/internal/db/replication/arbiter"
	"lateral/internal/db/witnessadmin"
)

// fakeServers stands in for all SQL servers of a test. The host name in a URL selects the server, and each Lateral host
// has its own server named "localhost".
type fakeServers struct {
	mu        sync.Mutex
	rows      map[[2]string]string // by server and row name
	passwords []string             // the passwords that all servers accept
	down      map[int]bool         // the hosts whose requests fail
	hanging   map[int]bool         // the hosts whose requests are never answered
	local     map[int]bool         // the hosts that find the server on their own machine
	detour    map[int]string       // the server that a host reaches, whatever the URL says
	stale     map[int]string       // the server that a host reaches until its next fresh login
	connected map[int]int          // the open connections of each host
	address   netip.Addr           // the address of all servers
	pooled    bool                 // all hosts share a pool with an application
	shared    bool                 // all servers have the same rows, as if they replicated to each other at once
	writes    map[string]int       // the statements that have changed a row, by server
}

func newFakeServers() *fakeServers {
	return &fakeServers{rows: map[[2]string]string{}, passwords: []string{password}, down: map[int]bool{}, hanging: map[int]bool{},
		local: map[int]bool{}, detour: map[int]string{}, connected: map[int]int{}, writes: map[string]int{}}
}

// with calls do under the mutex.
func (f *fakeServers) with(do func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	do()
}

func (f *fakeServers) opener(host int) witnessadmin.Opener {
	return func(text, row string) (witnessadmin.Store, string, error) {
		u, err := url.Parse(text)
		if err != nil || u.User == nil {
			return nil, "", errors.New("the URL is malformed")
		}
		s := &fakeStore{servers: f, host: host, server: u.Host, row: row}
		s.password, _ = u.User.Password()
		if s.server == "localhost" {
			s.server = fmt.Sprint("local", host)
		}
		u.User = url.User(u.User.Username())
		return s, u.String(), nil
	}
}

type fakeStore struct {
	servers               *fakeServers
	host                  int
	server, password, row string
	connected, closed     bool // guarded by servers.mu
}

// request calls do with the name of the server that the store reaches, unless the request fails.
func (s *fakeStore) request(ctx context.Context, do func(server string)) (err error) {
	f, hangs := s.servers, false
	f.with(func() {
		switch {
		case s.closed:
			err = errors.New("the store is closed")
		case f.down[s.host]:
			err = errors.New("connection refused")
		case f.hanging[s.host]:
			hangs = true
		case !s.connected && s.loginError() != nil:
			err = s.loginError()
		default:
			if !s.connected {
				s.connected = true
				f.connected[s.host]++
			}
			do(cmp.Or(f.stale[s.host], f.detour[s.host], s.server))
		}
	})
	if hangs {
		<-ctx.Done()
		return ctx.Err()
	}
	return err
}

// loginError returns the error of a new connection. An open connection survives a change of the password.
func (s *fakeStore) loginError() error {
	if slices.Contains(s.servers.passwords, s.password) {
		return nil
	}
	return fmt.Errorf("access denied: %w", arbiter.ErrRefused)
}

// key returns the key of a row in fakeServers.rows.
func (f *fakeServers) key(server, row string) [2]string {
	if f.shared {
		server = "db"
	}
	return [2]string{server, row}
}

func (s *fakeStore) Instance(ctx context.Context) (instance string, err error) {
	err = s.request(ctx, func(server string) { instance = server })
	return instance, err
}

func (s *fakeStore) Read(ctx context.Context) (row arbiter.Row, err error) {
	err = s.request(ctx, func(server string) {
		row = arbiter.Row{Value: s.servers.rows[s.servers.key(server, s.row)], Server: server}
	})
	return row, err
}

func (s *fakeStore) Swap(ctx context.Context, old arbiter.Row, value string) (swapped bool, err error) {
	err = s.request(ctx, func(server string) {
		key := s.servers.key(server, s.row)
		if swapped = old == (arbiter.Row{Value: s.servers.rows[key], Server: server}); swapped {
			s.servers.rows[key] = value
			s.servers.writes[server]++
		}
	})
	return swapped, err
}

func (s *fakeStore) WriteTestRow(ctx context.Context, name, value string) error {
	return s.request(ctx, func(server string) {
		s.servers.rows[s.servers.key(server, "test "+name)] = value
		s.servers.writes[server]++
	})
}

func (s *fakeStore) ReadTestRow(ctx context.Context, name string) (value string, err error) {
	err = s.request(ctx, func(server string) { value = s.servers.rows[s.servers.key(server, "test "+name)] })
	return value, err
}

func (s *fakeStore) DeleteTestRow(ctx context.Context, name string) error {
	return s.request(ctx, func(server string) { delete(s.servers.rows, s.servers.key(server, "test "+name)) })
}

func (s *fakeStore) Inspect() (route arbiter.Route, err error) {
	f := s.servers
	f.with(func() {
		route, err = arbiter.Route{Local: f.local[s.host], Pooled: f.pooled, SharesPool: f.pooled}, s.loginError()
	})
	return route, err
}

func (s *fakeStore) Address() (address netip.Addr) {
	s.servers.with(func() { address = s.servers.address })
	return address
}

func (s *fakeStore) Renew(context.Context) error {
	s.servers.with(func() { delete(s.servers.stale, s.host) })
	_, err := s.Inspect()
	return err
}

func (s *fakeStore) Close() {
	s.servers.with(func() {
		if s.connected && !s.closed {
			s.servers.connected[s.host]--
		}
		s.closed = true
	})
}
