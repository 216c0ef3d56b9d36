// SPDX-License-Identifier: Apache-2.0

// Package handover has the state that a Redis server passes to its successor at a restart, with the sockets
// of its clients.
//
// The encoding is a line with the version, and the State as JSON. Whatever a client has chosen is a []byte, since
// JSON would replace the bytes of a string that are no UTF-8. A reader ignores the fields that it does not know, so
// a new field needs a new version if ignoring it is unsafe. The connections of an unknown version are closed.
package handover

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
)

const (
	firstLine = "lateral clients 1\n"
	// maxSize bounds an encoded State. A server keeps far less.
	maxSize = 1 << 30
)

// ErrVersion is the error for the state of a build with another encoding.
var ErrVersion = errors.New("the state of the clients has an unknown version")

// A State is what a server knows of its clients.
type State struct {
	LastID  uint64 // no client has a higher one
	Scripts []Script
	Clients []Client

	// Node is the process that wrote the state, and Peers are those that record which messages it misses.
	// Unless Recorded is set, any message may be missed.
	Node     uint64
	Peers    []uint64
	Recorded bool
}

// A Script is one that EVALSHA finds. Libraries send a script once for each connection.
type Script struct {
	Change string // a command.ScriptChange
	Source []byte
}

// A Client is a connection between two requests.
type Client struct {
	ID       uint64
	Listener string // the name of the one that accepted it
	Age      int64  // in seconds

	Authenticated bool   `json:",omitempty"`
	User          []byte `json:",omitempty"`
	Password      []byte // the SHA-256 of the one that it has given, or zeros

	Database   int       `json:",omitempty"`
	RESP3      bool      `json:",omitempty"`
	Replies    ReplyMode `json:",omitempty"`
	Monitors   bool      `json:",omitempty"`
	Name       []byte    `json:",omitempty"`
	LibName    []byte    `json:",omitempty"`
	LibVersion []byte    `json:",omitempty"`

	Subscriptions [SubscriptionKinds][][]byte `json:",omitzero"` // the names, by bus.Kind
	Tracking      *Tracking                   `json:",omitempty"`
	Transaction   *Transaction                `json:",omitempty"`
	Watches       bool                        `json:",omitempty"`
	WatchedKey    []byte                      `json:",omitempty"` // one of them, which is enough to make EXEC fail

	Input  []byte `json:",omitempty"` // requests that have not been carried out; the last may be incomplete
	Output []byte `json:",omitempty"` // replies and messages that the socket has not taken
	// Blocked says that the first request of Input has waited for an item. Deadline is when that wait times
	// out, in ms since 1970, or 0.
	Blocked  bool  `json:",omitempty"`
	Deadline int64 `json:",omitempty"`
}

// SubscriptionKinds counts channels, patterns and shard channels.
const SubscriptionKinds = 3

// A ReplyMode is the state of CLIENT REPLY.
type ReplyMode string

// The modes.
const (
	RepliesOn  ReplyMode = ""
	RepliesOff ReplyMode = "off"
	SkipsNext  ReplyMode = "skip"
)

// Tracking has the options of CLIENT TRACKING. The tracked keys are not kept.
type Tracking struct {
	Broadcast, NoLoop bool
	OptIn, OptOut     bool
	Excepted          bool // by CLIENT CACHING, for the next command
	Redirect          uint64
	Prefixes          [][]byte
}

// A Transaction is an open MULTI.
type Transaction struct {
	Failed bool
	Queued [][][]byte
}

// Write encodes a state.
func Write(w io.Writer, s *State) error {
	if _, err := io.WriteString(w, firstLine); err != nil {
		return err
	}
	return json.NewEncoder(w).Encode(s)
}

// Read decodes a state, and checks what a server relies on.
func Read(r io.Reader) (*State, error) {
	in := bufio.NewReader(io.LimitReader(r, maxSize))
	line, _ := in.ReadSlice('\n') // an incomplete line is no known version
	if string(line) != firstLine {
		return nil, fmt.Errorf("%w: %.40q", ErrVersion, line)
	}
	s := new(State)
	err := json.NewDecoder(in).Decode(s)
	if err == nil {
		err = s.check()
	}
	if err != nil {
		return nil, fmt.Errorf("the state of the clients is malformed: %w", err)
	}
	return s, nil
}

func (s *State) check() error {
	seen := map[uint64]bool{}
	for i := range s.Clients {
		c := &s.Clients[i]
		switch {
		case c.ID == 0 || c.ID > s.LastID || seen[c.ID]:
			return fmt.Errorf("the id %d is repeated or out of range", c.ID)
		case len(c.Password) != sha256.Size:
			return fmt.Errorf("client %d has no hash of a password", c.ID)
		case !slices.Contains([]ReplyMode{RepliesOn, RepliesOff, SkipsNext}, c.Replies):
			return fmt.Errorf("client %d has the reply mode %.40q", c.ID, c.Replies)
		}
		seen[c.ID] = true
	}
	return nil
}
