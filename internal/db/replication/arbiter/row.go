// SPDX-License-Identifier: Apache-2.0

package arbiter

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
)

// A Store holds one cluster's row. Its methods may be called concurrently, and must return when their context
// ends. They must hold no lock in the store between calls, because a dead host would then block the other host.
// Their errors appear in the status, and so must not contain a password.
type Store interface {
	Read(ctx context.Context) (Row, error)
	// Swap durably replaces the value, provided that the value, the server and its run are still as in old. After
	// an error, the swap may have happened, or may still happen.
	Swap(ctx context.Context, old Row, value string) (swapped bool, err error)
}

// ErrRefused matches the errors of a Store that only an administrator can correct: a refused login or permission.
var ErrRefused = errors.New("the server has refused the user")

// An Inspector is a Store that can describe its connection.
type Inspector interface {
	// Inspect returns the route of the last successful read. Its error says why a new process could not connect, even if
	// an older connection still works. Inspect does not wait for the network.
	Inspect() (Route, error)
}

// A Route describes how a host reaches the store.
type Route struct {
	Local  bool `json:"-"`                 // the connection ends on this host's machine; heartbeats have their own field for it
	AtPeer bool `json:"at_peer,omitempty"` // the connection ends on the other host's machine
	// RunsHere means that the server, by its own description, may run on this host's machine. It tells a local server
	// from a local proxy, and has no meaning unless Local is set.
	RunsHere   bool `json:"runs_here,omitempty"`
	Pooled     bool `json:"pooled,omitempty"`      // the connection leads through a pooler
	SharesPool bool `json:"shares_pool,omitempty"` // an application may use the same pool
}

// A Row is the result of Store.Read.
type Row struct {
	Value string // printable ASCII of less than 1,000 bytes, or "" if there is no row
	// Server identifies the server's history, in at most 64 letters and digits. It should change whenever committed
	// writes may have been lost, as in a failover, and should stay the same through a restart that loses nothing.
	Server string
	// Boot identifies one run of the server. It is set only if a standby that is restarted as the primary can have the
	// same Server, so that every restart may have lost writes.
	Boot string
}

// serverHash returns a short form of Row.Server for heartbeats.
func (r Row) serverHash() uint64 {
	h := fnv.New64a()
	h.Write([]byte(r.Server))
	return h.Sum64()
}

// content is the JSON in Row.Value.
type content struct {
	Token  string            `json:"token"`
	Server string            `json:"server"`
	Boot   string            `json:"boot,omitempty"`   // hosts of release 5c49f551 drop this field when they write
	Marks  map[uint64]uint64 `json:"marks"`            // by host ID
	Spent  string            `json:"spent,omitempty"`  // the last token that was won
	Winner uint64            `json:"winner,omitempty"` // the process that has won it
}

// parseContent returns an empty content for a row that is missing or unreadable.
func parseContent(row Row) (c content) {
	if json.Unmarshal([]byte(row.Value), &c) != nil || c.Marks == nil {
		return content{Marks: map[uint64]uint64{}}
	}
	return c
}

// maxMarks limits the marks that replaced hosts leave in the row.
const maxMarks = 8

// A Report is what a host announces about its last check of the row.
type Report struct {
	Token   string `json:"token,omitempty"` // remains valid while the store is unreachable
	Mark    uint64 `json:"mark,omitempty"`
	Problem string `json:"problem,omitempty"` // why the last check or login failed, or ""

	Refused bool   `json:"refused,omitempty"` // Problem is an ErrRefused
	Server  uint64 `json:"server,omitempty"`  // a hash of Row.Server
	Route
}

// A Request says what a host needs from the row.
type Request struct {
	Host, Process uint64
	Claim         string // the token that the host wants to win, or ""
	PeerHost      uint64
	Peer          Report // the other host's last announcement
}

// An Outcome is the final answer to a claim.
type Outcome int

// The outcomes.
const (
	Undecided Outcome = iota
	Won
	Lost // another process has won the token
	Void // the token has been replaced, so the row does not show whether another process has won it
)

// A State is what a process has learned from the row.
type State struct {
	Report
	Claimed string // the token of the last claim that was answered
	Outcome Outcome
	boot    string // Row.Boot at this process's last write
}

// OutcomeOf returns the answer to this process's claim of a token.
func (s State) OutcomeOf(token string) Outcome {
	if token != s.Claimed {
		return Undecided
	}
	return s.Outcome
}

func (r *Report) setProblem(err error) {
	if err != nil {
		r.Problem, r.Refused = err.Error(), errors.Is(err, ErrRefused)
	}
}

// HasChecked reports whether any check has succeeded. Such a check finds no token while the host may not write the row.
func (r Report) HasChecked() bool { return r.Token != "" || r.Server != 0 }

// ReachesOtherServer reports whether two hosts are known to reach different servers.
func (r Report) ReachesOtherServer(peer Report) bool {
	return r.Server != 0 && peer.Server != 0 && r.Server != peer.Server && r.Problem == "" && peer.Problem == ""
}

// abstain reports whether the host must leave a row alone, because a write could conflict with the other host's write
// on another server. In that case, it also returns the state that follows from the read alone.
func (s State) abstain(row Row, r Request) (next State, abstains bool) {
	s.Report = Report{Mark: s.Mark, Server: row.serverHash()}
	if parseContent(row).Server == row.Server {
		// A claim is safe, because the other host can claim only on this same server.
		return s, r.Claim == "" && s.ReachesOtherServer(r.Peer)
	}
	if r.Host < r.PeerHost && r.Peer.Server == s.Server {
		return s, false
	}
	// Skip a mark, so that this host distrusts the token if an earlier state of the row comes back.
	s.Mark++
	if r.Claim != "" {
		s.Claimed, s.Outcome = r.Claim, Void
	}
	return s, true
}

// advance returns the value with which a check or a claim replaces a row, and the state that applies once that swap
// has succeeded. r must be older than the row. attempt must differ between the calls of a process.
func (s State) advance(row Row, r Request, attempt uint64) (value string, next State) {
	c := parseContent(row)
	newToken := fmt.Sprintf("%x-%d", r.Process, attempt)
	if !s.trusts(c, row, r) {
		c.Token, c.Server = newToken, row.Server
	}
	c.Boot, s.boot = row.Boot, row.Boot
	if r.Claim == c.Token {
		c.Token, c.Spent, c.Winner = newToken, r.Claim, r.Process
	}
	if len(c.Marks) >= maxMarks {
		maps.DeleteFunc(c.Marks, func(host, _ uint64) bool { return host != r.Host && host != r.PeerHost })
	}
	c.Marks[r.Host] = max(c.Marks[r.Host], s.Mark) + 1

	s.Report = Report{Token: c.Token, Mark: c.Marks[r.Host], Server: row.serverHash()}
	if r.Claim != "" {
		s.Claimed, s.Outcome = r.Claim, c.outcome(r)
	}
	text, _ := json.Marshal(c) // marshaling these types cannot fail
	return string(text), s
}

// trusts reports whether the row has kept every write that this host knows of.
func (s State) trusts(c content, row Row, r Request) bool {
	sameServer := c.Server == row.Server
	sameBoot := cmp.Or(c.Boot, s.boot) == row.Boot
	hasOwnMark := c.Marks[r.Host] >= s.Mark
	hasPeersMark := r.Peer.Token != c.Token || c.Marks[r.PeerHost] >= r.Peer.Mark
	return c.Token != "" && sameServer && sameBoot && hasOwnMark && hasPeersMark
}

func (c content) outcome(r Request) Outcome {
	switch {
	case c.Spent != r.Claim:
		return Void
	case c.Winner != r.Process:
		return Lost
	}
	return Won
}
