// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// This file implements CLIENT INFO, CLIENT LIST and CLIENT KILL. They work on clients that other goroutines are serving.

// A clientState is a copy of the fields that only a client's own goroutine may read.
type clientState struct {
	protocolState
	command                           *command.Command // the last command; nil if there was none, or it was unknown
	channels, patterns, shardChannels int
	queued, queuedBytes               int // the commands since MULTI; queued is -1 outside a transaction
	watched                           int
	redirect                          int64 // see pubsub.TrackingOptions.RedirectID
}

// stateOf returns the current state of a client. The caller must hold c.mu.
func stateOf(c *client) clientState {
	p := &c.pubsub
	state := clientState{
		protocolState: c.protocolState(), command: c.counters.Command,
		channels: p.SubscriptionsOf(bus.Channel), patterns: p.SubscriptionsOf(bus.Pattern), shardChannels: p.SubscriptionsOf(bus.ShardChannel),
		queued: -1, watched: c.tx.watched.Len(), redirect: p.Tracking.RedirectID(),
	}
	if c.tx.open {
		state.queued, state.queuedBytes = c.tx.length(), c.tx.bytes
	}
	return state
}

// addFlags adds Redis's letters for an open transaction and for client-side caching to the result
// of flagsOf.
func (state clientState) addFlags(flags string) string {
	flags = strings.TrimPrefix(flags, "N") // N means that there is no other letter
	if state.queued >= 0 {
		flags += "x"
	}
	if state.redirect >= 0 {
		flags += "t"
	}
	return cmp.Or(flags, "N")
}

// A publishedState holds a client's state at its last reply, for other goroutines.
type publishedState struct {
	// mu guards state; no other lock is taken under it. The writer also holds client.mu, and so may
	// read state without mu.
	mu       sync.Mutex
	state    clientState
	watching atomic.Bool                     // state.watched > 0; lets INFO count the clients without locking each
	running  atomic.Pointer[command.Command] // a script or slow command that has no reply yet, or nil
}

// update publishes the client's state. It takes no lock if the state is unchanged.
func (p *publishedState) update(c *client) {
	state := stateOf(c)
	if state == p.state {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state = state
	p.watching.Store(state.watched > 0)
}

func (p *publishedState) load() clientState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// clientBuffers describes the memory of a client, in bytes. Buffers of up to unchargedSize count as
// 0, because the budget does not track them.
type clientBuffers struct {
	input, reply, total int64
	unsent              int64 // the replies and messages that the client has not read
	segments            int   // the length of the output queue
}

func buffersOf(c *client) (b clientBuffers) {
	c.output.mu.Lock()
	b.unsent, b.segments = int64(c.output.size), len(c.output.queue)
	c.output.mu.Unlock()

	a := &c.memory
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	b.input, b.reply = a.inputLocked(), a.sizes[replyBuffer]
	b.unsent += a.sizes[pushBuffer]
	b.total = max(a.held, b.unsent) // a streamed reply is unsent, but not charged
	return b
}

func (a *account) inputLocked() int64 { return a.sizes[requestBuffer] + a.sizes[earlyBuffer] }

// describeClient returns a client's line in CLIENT LIST, with Redis's fields in Redis's order. own
// must be true only on the client's own goroutine. Otherwise the line shows the client's state at
// its last reply.
func describeClient(c *client, own bool) string {
	state := c.published.load()
	if own {
		state = stateOf(c)
	}
	name := "NULL" // as in Redis, before the first command
	if state.command != nil {
		name = strings.ToLower(state.command.Name)
	}
	buffers, events := buffersOf(c), "r"
	if buffers.unsent > 0 {
		events = "rw"
	}
	now := c.server.uptimeSeconds.Load()
	var b strings.Builder
	fmt.Fprintf(&b, "id=%d addr=%s laddr=%s fd=0 name=%s age=%d idle=%d flags=%s db=%d",
		c.id, c.String(), localAddressOf(c.conn), state.labels.name, now-c.born, now-c.lastActive.Load(), state.addFlags(flagsOf(c)), state.selected.Database().Index)
	fmt.Fprintf(&b, " sub=%d psub=%d ssub=%d multi=%d watch=%d",
		state.channels, state.patterns, state.shardChannels, state.queued, state.watched)
	// Arguments point into the request buffer, and replies wait in the output queue, so argv-mem and
	// obl are always 0.
	fmt.Fprintf(&b, " qbuf=%d qbuf-free=0 argv-mem=0 multi-mem=%d rbs=%d rbp=%[3]d obl=0 oll=%d omem=%d tot-mem=%d",
		buffers.input, state.queuedBytes, buffers.reply, buffers.segments, buffers.unsent, buffers.total)
	fmt.Fprintf(&b, " events=%s cmd=%s user=%s redir=%d resp=%d lib-name=%s lib-ver=%s\n",
		events, name, c.user(), state.redirect, protocolVersion(state.resp3), state.labels.libName, state.labels.libVersion)
	return b.String()
}

// flagsOf returns Redis's letter for the state of a client.
func flagsOf(c *client) string {
	switch {
	case c.monitoring.Load():
		return "O"
	case c.pubsub.IsSubscribed():
		return "P"
	case c.waiting.Load():
		return "b"
	}
	return "N"
}

// A ClientInfo describes a connection.
type ClientInfo struct {
	ID                      uint64
	Addr, Name, User        string
	Library                 string // the client library's name and version
	Flags                   string // as in CLIENT LIST
	Command                 string // the last command, in lower case
	Database                int
	AgeSeconds, IdleSeconds int64
	Running                 bool // Command is a script or a slow command, and has been running for IdleSeconds
}

// Clients returns the n most recently active clients, most recent first, and the total number of
// clients.
func (s *Server) Clients(n int) (clients []ClientInfo, total int) {
	type activity struct {
		*client
		second int64 // a copy of lastActive, so that it cannot change during the sort
	}
	var all []activity
	for _, c := range s.allClients() {
		all = append(all, activity{c, c.lastActive.Load()})
	}
	slices.SortFunc(all, func(a, b activity) int { return cmp.Or(cmp.Compare(b.second, a.second), cmp.Compare(a.id, b.id)) })
	now := s.uptimeSeconds.Load()
	for _, c := range all[:min(n, len(all))] {
		state := c.published.load()
		info := ClientInfo{ID: c.id, Addr: c.String(), Name: state.labels.name, User: c.user(), Flags: flagsOf(c.client),
			Library: strings.TrimSpace(state.labels.libName + " " + state.labels.libVersion), Database: state.selected.Database().Index,
			AgeSeconds: now - c.born, IdleSeconds: now - c.second}
		running := c.published.running.Load()
		if cmd := cmp.Or(running, state.command); cmd != nil {
			info.Command, info.Running = strings.ToLower(cmd.Name), running != nil
		}
		clients = append(clients, info)
	}
	return clients, len(all)
}

func runClientInfo(c *client, _ [][]byte) error {
	c.out.Verbatim(describeClient(c, true))
	return nil
}

// A clientFilter selects clients, by fields that are safe to read concurrently.
type clientFilter func(*client) bool

// ofType returns a filter for a Redis client type. The types replica and master match no client,
// because no such clients connect here.
func ofType(name []byte) (clientFilter, error) {
	switch {
	case wire.IsWord(name, "normal"):
		return func(c *client) bool { return !c.pubsub.IsSubscribed() }, nil
	case wire.IsWord(name, "pubsub"):
		return func(c *client) bool { return c.pubsub.IsSubscribed() }, nil
	case wire.IsWord(name, "replica"), wire.IsWord(name, "slave"), wire.IsWord(name, "master"), wire.IsWord(name, "primary"):
		return func(*client) bool { return false }, nil
	}
	return nil, wire.Error(fmt.Sprintf("ERR Unknown client type '%.64s'", name))
}

func withIDs(args [][]byte, invalid error) (clientFilter, error) {
	ids := map[uint64]bool{}
	for _, arg := range args {
		id, ok := wire.ParseInt(arg)
		if !ok || id < 1 {
			return nil, invalid
		}
		ids[uint64(id)] = true
	}
	return func(c *client) bool { return ids[c.id] }, nil
}

// runClientList implements CLIENT LIST [TYPE type | ID id ...] for the clients of all hosts.
func runClientList(c *client, args [][]byte) error {
	own, err := listClients(c.server, c, args)
	if err != nil {
		return err
	}
	closed := closeIfMasterMoved(c)
	if closed {
		return nil
	}
	if leavesTotalsToMaster(c) {
		c.out.Verbatim("")
		return nil
	}
	// A transaction cannot wait for other hosts, so it uses the lines fetched when the command was
	// queued.
	others := c.peerClientLists[string(bytes.Join(args, []byte(" ")))]
	if !c.session.Transaction().Active() {
		others, err = listPeerClients(c, args)
	}
	c.out.Verbatim(own + others)
	return err
}

func listPeerClients(c *client, args [][]byte) (lines string, err error) {
	replies, err := askPeers(c, "list", args)
	for _, reply := range replies {
		lines += strings.ReplaceAll(reply.Text, "\n", " host="+url.PathEscape(reply.Host)+"\n")
	}
	return lines, err
}

// prefetchClientList fetches the other hosts' clients when CLIENT LIST is queued in a transaction,
// because EXEC cannot wait for them. It returns the number of bytes stored, and does nothing for
// other commands.
func prefetchClientList(c *client, cmd *command.Command, args [][]byte) (size int, err error) {
	if !cmd.Has(command.NoPause) || len(args) < 2 || !wire.IsWord(args[1], "list") {
		return 0, nil
	}
	if c.peerClientLists == nil {
		c.peerClientLists = map[string]string{}
	}
	lines, err := listPeerClients(c, args[2:])
	c.peerClientLists[string(bytes.Join(args[2:], []byte(" ")))] = lines
	return len(lines), err
}

func listClients(s *Server, c *client, args [][]byte) (lines string, err error) {
	var selected clientFilter
	switch {
	case len(args) == 0:
		selected = func(*client) bool { return true }
	case len(args) == 2 && wire.IsWord(args[0], "type"):
		selected, err = ofType(args[1])
	case len(args) > 1 && wire.IsWord(args[0], "id"):
		selected, err = withIDs(args[1:], wire.Error("ERR Invalid client ID"))
	default:
		err = command.ErrSyntax
	}
	if err != nil {
		return "", err
	}
	all := s.listedClients()
	slices.SortFunc(all, func(a, b *client) int { return cmp.Compare(a.id, b.id) })
	var b strings.Builder
	for _, other := range all {
		if selected(other) {
			b.WriteString(describeClient(other, other == c))
		}
	}
	return b.String(), nil
}

// runClientKill implements CLIENT KILL, either with an address or with the filters ID, TYPE, USER,
// ADDR, LADDR, MAXAGE and SKIPME.
func runClientKill(c *client, args [][]byte) (err error) {
	var killed int64
	if targetsLocalAddress(c.server, args) {
		var count string
		count, err = killClients(c.server, c, args)
		killed, _ = strconv.ParseInt(count, 10, 64)
	} else {
		killed, err = hostAction(killClients).runOnAllHosts(c, "kill", args)
	}
	switch {
	case len(args) > 1:
		c.out.Int(killed)
	case killed == 0 && err == nil:
		return wire.Error("ERR No such client")
	default:
		c.out.OK()
	}
	return err
}

// repeatKills runs the CLIENT KILL commands of a transaction again, once its changes of users are in force. A killed
// client may have logged in again before that. The caller's own connection was decided by the first run.
func repeatKills(c *client, queued []command.Request) {
	for _, q := range queued {
		if q.Command.Has(command.NoPause) && q.Command.Has(command.Container) && len(q.Args) > 3 && wire.IsWord(q.Args[1], "kill") {
			// The reply of EXEC is written already, and has the errors of the first run.
			hostAction(killClients).runOnAllHosts(c, "kill", append(slices.Clip(q.Args[2:]), []byte("skipme"), []byte("yes")))
		}
	}
}

// targetsLocalAddress reports whether CLIENT KILL gives the address of a client of this host. Other
// hosts are then not asked, because their loopback clients may have the same address.
func targetsLocalAddress(s *Server, args [][]byte) bool {
	addr := args[0]
	for i := 0; i+1 < len(args); i += 2 {
		if wire.IsWord(args[i], "addr") {
			addr = args[i+1]
		}
	}
	return slices.ContainsFunc(s.listedClients(), func(c *client) bool { return c.String() == string(addr) })
}

func killClients(s *Server, caller *client, args [][]byte) (count string, err error) {
	most := math.MaxInt
	if len(args) == 1 {
		// The old form, CLIENT KILL addr, closes at most one connection, which may be the caller's.
		args, most = [][]byte{[]byte("addr"), args[0], []byte("skipme"), []byte("no")}, 1
	}
	filters, skipMe, err := parseKill(args)
	if err != nil {
		return "", err
	}
	known := s.host.Users
	if caller != nil {
		known = caller.admin.Users()
	}
	if err := checkUserFilters(known, args); err != nil {
		return "", err
	}
	killed := 0
	for _, other := range s.listedClients() {
		spared := slices.ContainsFunc(filters, func(selected clientFilter) bool { return !selected(other) })
		if spared || (skipMe && other == caller) || killed == most {
			continue
		}
		if other == caller {
			caller.closing = true // after the reply
		} else {
			other.kill()
		}
		killed++
	}
	return strconv.Itoa(killed), nil
}

// parseKill parses the filters of CLIENT KILL. A connection is closed only if it matches all of
// them.
func parseKill(args [][]byte) (filters []clientFilter, skipMe bool, err error) {
	skipMe = true
	for ; len(args) >= 2; args = args[2:] {
		word, value := args[0], args[1]
		if wire.IsWord(word, "skipme") && (wire.IsWord(value, "yes") || wire.IsWord(value, "no")) {
			skipMe = wire.IsWord(value, "yes")
			continue
		}
		filter, err := parseKillFilter(word, value)
		if err != nil {
			return nil, false, err
		}
		filters = append(filters, filter)
	}
	if len(args) > 0 {
		return nil, false, command.ErrSyntax
	}
	return filters, skipMe, nil
}

func parseKillFilter(word, value []byte) (clientFilter, error) {
	text := string(value)
	switch {
	case wire.IsWord(word, "id"):
		return withIDs([][]byte{value}, wire.Error("ERR client-id should be greater than 0"))
	case wire.IsWord(word, "type"):
		return ofType(value)
	case wire.IsWord(word, "user"):
		return func(c *client) bool { return c.user() == text }, nil
	case wire.IsWord(word, "maxage"):
		age, ok := wire.ParseInt(value)
		if !ok {
			return nil, wire.Error("ERR maxage is not an integer or out of range")
		}
		if age < 1 {
			return nil, wire.Error("ERR maxage should be greater than 0")
		}
		return func(c *client) bool { return c.server.uptimeSeconds.Load()-c.born >= age }, nil
	case wire.IsWord(word, "addr"):
		return func(c *client) bool { return c.String() == text }, nil
	case wire.IsWord(word, "laddr"):
		return func(c *client) bool { return localAddressOf(c.conn) == text }, nil
	}
	return nil, command.ErrSyntax
}

func (s *Server) listedClients() []*client {
	return slices.DeleteFunc(s.allClients(), func(c *client) bool { return c.killed.Load() })
}

// checkUserFilters returns an error if a USER filter of CLIENT KILL refers to an unknown user.
func checkUserFilters(known *acl.Table, filters [][]byte) error {
	for ; len(filters) >= 2; filters = filters[2:] {
		if wire.IsWord(filters[0], "user") && known.Named(string(filters[1])) == nil {
			return wire.Error(fmt.Sprintf("ERR No such user '%.64s'", filters[1]))
		}
	}
	return nil
}
