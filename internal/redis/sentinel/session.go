// SPDX-License-Identifier: Apache-2.0

package sentinel

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/redis/topology"
	"lateral/internal/redis/wire"
)

// A session is the state of one connection.
type session struct {
	server *Server
	conn   net.Conn
	client topology.Client
	id     int64

	// notifying tracks the goroutine that sends events, which the first subscription starts.
	notifying sync.WaitGroup

	mu                 sync.Mutex // guards the fields below, and is held while writing to conn
	out                wire.Writer
	channels, patterns []string
	notifies           bool // the goroutine of notifying has been started
	closing            bool
}

const (
	errTooLarge = wire.Error("ERR Protocol error: request too large for the Sentinel port")
	errTooLong  = wire.Error("ERR a name, channel or pattern on the Sentinel port has at most 128 bytes")
	errSyntax   = wire.Error("ERR syntax error")
	// errDown refuses a handshake. Lettuce asks only the first Sentinel that completes its handshake,
	// so a Sentinel without an answer must not complete it. The code is LOADING because redis-py moves
	// on to the next Sentinel after that error, and after no other.
	errDown = wire.Error("LOADING this host knows no host that can serve clients; ask another Sentinel")
)

// run answers requests until the connection ends or breaks a limit.
func (s *session) run(ctx context.Context) {
	in := wire.Reader{Unauthenticated: true}
	for in.Fill(s.conn) == nil {
		open := s.answerBuffered(ctx, &in)
		if !open {
			return
		}
	}
}

// answerBuffered answers the complete requests that have arrived. It returns false if the connection
// must be closed.
func (s *session) answerBuffered(ctx context.Context, in *wire.Reader) (open bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for !s.closing {
		before := in.Buffered()
		args, complete, err := in.Next()
		size := before
		if complete {
			size -= in.Buffered()
		}
		if err == nil && size > maxRequestSize {
			err = errTooLarge
		}
		if err != nil {
			s.out.Error("ERR " + strings.TrimPrefix(err.Error(), "ERR "))
			s.closing = true
		}
		if err != nil || !complete {
			break
		}
		if err := s.execute(ctx, args); err != nil {
			s.out.Error(err.Error())
		}
		// A short request can have a long reply, so a pipeline must not collect all its replies.
		if len(s.out.B) >= maxRequestSize {
			s.flush()
		}
	}
	s.flush()
	return !s.closing
}

// flush sends the pending output, and closes the session if that fails. The caller holds s.mu.
func (s *session) flush() {
	if len(s.out.B) == 0 {
		return
	}
	s.conn.SetWriteDeadline(time.Now().Add(ioTimeout))
	if _, err := s.conn.Write(s.out.B); err != nil {
		s.closing = true
		s.conn.SetReadDeadline(time.Now()) // wakes run
	}
	s.out.B = s.out.B[:0]
}

// execute writes the reply to a request, or returns an error and writes nothing.
func (s *session) execute(ctx context.Context, args [][]byte) error {
	if len(args) == 0 {
		return nil
	}
	name, args := strings.ToLower(string(args[0])), args[1:]
	// UNSUBSCRIBE confirms each argument, so its reply could be many times as long as the request.
	if len(args) > maxSubscriptions {
		return wrongArity(wire.Excerpt(name))
	}
	// These commands are also allowed in the subscriber mode of RESP2.
	switch name {
	case "ping":
		return s.ping(args)
	case "subscribe":
		return s.subscribe(ctx, name, &s.channels, args)
	case "psubscribe":
		return s.subscribe(ctx, name, &s.patterns, args)
	case "unsubscribe":
		s.unsubscribe(name, &s.channels, args)
		return nil
	case "punsubscribe":
		s.unsubscribe(name, &s.patterns, args)
		return nil
	case "quit":
		s.out.OK()
		s.closing = true
		return nil
	case "post", "host:": // a web page has made a browser connect
		s.closing = true
		return nil
	}
	if s.inSubscriberMode() {
		return wire.Error(fmt.Sprintf("ERR Can't execute '%.64s': only (P)SUBSCRIBE / (P)UNSUBSCRIBE / PING / QUIT are allowed in this context", name))
	}
	switch name {
	case "sentinel":
		return s.query(args)
	case "hello":
		return s.hello(args)
	case "client":
		return s.clientCommand(args)
	case "auth":
		if len(args) != 1 && len(args) != 2 {
			return wrongArity(name)
		}
		s.out.OK()
	case "info":
		s.out.Verbatim(s.info())
	case "role":
		s.out.Array(2)
		s.out.Bulk("sentinel")
		s.out.Bulks(s.server.config.MasterNames)
	default:
		return wire.Error(fmt.Sprintf("ERR unknown command '%.64s'; this is the Sentinel port, which only tells clients where to connect", name))
	}
	return nil
}

func wrongArity(command string) error {
	return wire.Error("ERR wrong number of arguments for '" + command + "' command")
}

func (s *session) subscriptions() int     { return len(s.channels) + len(s.patterns) }
func (s *session) inSubscriberMode() bool { return s.subscriptions() > 0 && !s.out.RESP3 }

func (s *session) ping(args [][]byte) error {
	switch {
	case len(args) > 1:
		return wrongArity("ping")
	case s.inSubscriberMode():
		s.out.Bulks([]string{"pong", string(slices.Concat(args...))})
	case s.subscriptions() == 0 && s.server.isDown():
		return errDown
	case len(args) == 1:
		s.out.Bytes(args[0])
	default:
		s.out.Simple("PONG")
	}
	return nil
}

// hello implements HELLO [protocol [AUTH user password] [SETNAME name]].
func (s *session) hello(args [][]byte) error {
	resp3 := s.out.RESP3
	if len(args) > 0 {
		version := string(args[0])
		if version != "2" && version != "3" {
			return wire.Error("NOPROTO unsupported protocol version")
		}
		resp3, args = version == "3", args[1:]
	}
	for len(args) > 0 {
		switch {
		case wire.IsWord(args[0], "auth") && len(args) >= 3:
			args = args[3:]
		case wire.IsWord(args[0], "setname") && len(args) >= 2:
			args = args[2:]
		default:
			return errSyntax
		}
	}
	if s.server.isDown() {
		return errDown
	}
	s.out.RESP3 = resp3
	protocol := int64(2)
	if resp3 {
		protocol = 3
	}
	s.out.Map(6)
	s.writeFields("server", "redis", "version", s.server.config.RedisVersion)
	s.out.Bulk("proto")
	s.out.Int(protocol)
	s.out.Bulk("id")
	s.out.Int(s.id)
	s.writeFields("mode", "sentinel", "modules")
	s.out.Array(0)
	return nil
}

func (s *session) writeFields(fields ...string) {
	for _, f := range fields {
		s.out.Bulk(f)
	}
}

// clientCommand implements the subcommands of CLIENT that libraries send when they connect. Names are
// not stored, because nothing lists the connections.
func (s *session) clientCommand(args [][]byte) error {
	switch {
	case len(args) == 2 && wire.IsWord(args[0], "setname"), len(args) == 3 && wire.IsWord(args[0], "setinfo"):
		s.out.OK()
	case len(args) == 1 && wire.IsWord(args[0], "id"):
		s.out.Int(s.id)
	default:
		return wire.Error("ERR unknown subcommand; the Sentinel port has CLIENT ID, SETINFO and SETNAME")
	}
	return nil
}

// subscribe adds names to list, which is s.channels or s.patterns. It adds all of them or none.
func (s *session) subscribe(ctx context.Context, command string, list *[]string, names [][]byte) error {
	switch {
	case len(names) == 0:
		return wrongArity(command)
	case slices.ContainsFunc(names, func(name []byte) bool { return len(name) > maxNameLength }):
		return errTooLong
	case s.subscriptions()+len(names) > maxSubscriptions:
		return wire.Error(fmt.Sprint("ERR a connection to the Sentinel port has at most ", maxSubscriptions, " subscriptions"))
	}
	for _, name := range names {
		if !slices.Contains(*list, string(name)) {
			*list = append(*list, string(name))
		}
		s.confirm(command, name)
	}
	if !s.notifies {
		s.notifies = true
		s.startEvents(ctx)
	}
	return nil
}

// unsubscribe removes names from list, or empties list if there are no names.
func (s *session) unsubscribe(command string, list *[]string, names [][]byte) {
	if len(names) == 0 {
		for _, name := range *list {
			names = append(names, append([]byte{}, name...))
		}
	}
	if len(names) == 0 {
		s.confirm(command, nil)
	}
	for _, name := range names {
		*list = slices.DeleteFunc(*list, func(other string) bool { return other == string(name) })
		s.confirm(command, name)
	}
}

// confirm writes the confirmation of one change of the subscriptions. A nil name is written as null.
func (s *session) confirm(command string, name []byte) {
	s.out.Push(3)
	s.out.Bulk(command)
	s.out.BulkOrNull(string(name), name != nil)
	s.out.Int(int64(s.subscriptions()))
}
