// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"context"
	"io"
	"log/slog"
	"net"
	"reflect"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/db/settingstore"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// Config connects a Gate with its host's Redis server.
type Config struct {
	Shared *settingstore.Store
	Bus    *bus.Bus // must pass requests with Verb to Gate.Answer
	Logger *slog.Logger
	RunID  string // this host's run_id in INFO

	// ServesClients is false on a witness.
	ServesClients func() bool
	// Hosts returns the cluster's member list, which is empty on a node without databases.
	Hosts func() []cache.HostStatus
	// Access describes how this host admits clients.
	Access func() Access
	// CloseClients closes the connections that this host serves itself. It must not block.
	CloseClients func()
	MaxClients   func() int
	// Connect opens a connection to the source. If it is nil, source.Server.Connect is used.
	Connect source.Dialer
}

// Access describes how hosts admit their clients.
type Access struct {
	HasPassword bool `json:"-"`
	// IsProtected is true if clients on other machines can connect, but may not use a default user without a password.
	IsProtected    bool `json:"protected,omitempty"`
	HasClusterMode bool `json:"cluster_mode,omitempty"`
}

// A Client is a new connection to the host's Redis port.
type Client struct {
	Conn net.Conn
	// Denial is the error reply for this client if the source needs no login, or nil. The source's own protected
	// mode cannot keep out a remote client, because it sees only the host's address.
	Denial error
	// AnswerCheck returns the reply to a LATERAL.CHECK request.
	AnswerCheck func(words [][]byte) []byte
	HasHungUp   func() bool
	// Serve passes the connection to Lateral's own server, and Close closes it. The Gate calls one of them.
	Serve, Close func()
}

const (
	// MaxPause is how long a switch may hold the clients before the hosts abandon it.
	MaxPause = 5 * time.Second
	// maxHold is how long a connection waits while this host cannot tell which server is in charge.
	maxHold = 2 * MaxPause
)

// A Gate decides whether a host's clients are served by Lateral or by the source of an import.
type Gate struct {
	config   Config
	period   atomic.Pointer[period] // never nil
	running  sync.WaitGroup         // the goroutines of connections, monitors and pauses
	monitors atomic.Int64           // the calls of monitor that have not returned
	taken    atomic.Int64           // the connections that are held or relayed
	relayed  atomic.Int64           // the connections to the source that relays have, or are opening
	dials    atomic.Int64           // the connections that this host has opened to the source
	direct   atomic.Pointer[directWatch]
	// unanswered is set when a relay stops waiting for the source, which may then still run its requests.
	unanswered atomic.Bool

	entering sync.Mutex      // held to enter a state; guards the three fields below
	alive    context.Context // canceled when the Gate stops
	stored   string          // the value of the shared entry that was entered last
	leave    func()          // ends the work for the current state

	mu     sync.Mutex // guards the fields below
	relays map[*relay]bool
	// driver is the import command that is connected to this host, and dismiss disconnects it.
	driver  string
	dismiss func()
}

// A period lasts as long as this host treats its clients in the same way.
type period struct {
	server source.Server // has no credentials; the zero value means that Lateral serves the clients
	name   string        // State.Name
	pause  string
	// opened is canceled when relays may begin, which is after the monitor's first look at the source. over is
	// canceled when the period ends, at which its relays stop passing requests. hungUp is canceled when they
	// must not wait any longer for the source to answer.
	opened, over, hungUp context.Context
	open, end, hangUp    context.CancelFunc

	// Gate.monitor sets these fields. failure is the latest result of Gate.checkSource.
	failure      atomic.Pointer[error]
	needsNoLogin atomic.Bool
}

func newPeriod(s *State) *period {
	p := &period{server: source.Server{Address: s.Source.Address, TLS: s.Source.TLS}, name: s.Name, pause: s.Pause}
	p.over, p.end = context.WithCancel(context.Background())
	p.opened, p.open = context.WithCancel(p.over)
	p.hungUp, p.hangUp = context.WithCancel(context.Background())
	return p
}

func (p *period) isOn() bool { return p.server.Address != "" }

// New returns a Gate that is open until Start is called.
func New(c Config) *Gate {
	if c.Connect == nil {
		c.Connect = (*source.Server).Connect
	}
	g := &Gate{config: c, relays: map[*relay]bool{}, leave: func() {}}
	g.period.Store(newPeriod(&State{}))
	return g
}

// Start makes the Gate follow the cluster's state, until ctx is canceled. The returned function must be
// called after that, once Take is no longer called. It ends the relays, and waits for them.
func (g *Gate) Start(ctx context.Context) (stop func()) {
	g.entering.Lock()
	g.alive = ctx
	g.entering.Unlock()
	unwatch := g.config.Shared.Watch(func(settingstore.Change) {
		g.entering.Lock()
		defer g.entering.Unlock()
		if text, _ := g.config.Shared.Get(entryName); text != g.stored {
			g.stored = text
			g.enterLocked(storedState(g.config.Shared), false)
		}
	})
	return func() {
		unwatch()
		g.entering.Lock()
		g.period.Load().end()
		g.entering.Unlock()
		g.settle(context.Background())
		g.hangUp()
		g.running.Wait()
	}
}

// reenter lets a monitor end the current relays, and continue with the given state. It does nothing if the
// monitor's ctx has ended, because the monitor's state is then outdated.
func (g *Gate) reenter(ctx context.Context, s State) {
	g.entering.Lock()
	defer g.entering.Unlock()
	if ctx.Err() == nil {
		g.enterLocked(s, true)
	}
}

// enterLocked replaces the work for the previous state. Unless endsRelays is set, it leaves the clients alone
// if their treatment stays the same, as after a change of the hosts' password.
func (g *Gate) enterLocked(s State, endsRelays bool) {
	g.dismissUnless(s.Import)
	g.leave()
	var ctx context.Context
	ctx, g.leave = context.WithCancel(g.alive)
	if old, next := g.period.Load(), newPeriod(&s); endsRelays || next.pause != old.pause || !reflect.DeepEqual(next.server, old.server) {
		g.replacePeriod(old, next)
	}
	switch p := g.period.Load(); {
	case s.Pause != "":
		g.running.Go(func() {
			sleep.For(ctx, MaxPause)
			g.abandon(ctx, s.Pause)
		})
	case s.IsOn():
		g.monitors.Add(1)
		g.running.Go(func() {
			defer g.monitors.Add(-1)
			g.monitor(ctx, &s, p)
		})
	}
}

func (g *Gate) replacePeriod(old, next *period) {
	next.needsNoLogin.Store(!g.config.Access().HasPassword)
	g.period.Store(next)
	old.end()
	g.unanswered.Store(false)
	if next.isOn() {
		g.config.CloseClients()
	}
	switch {
	case next.pause != "":
		return
	case next.isOn():
		g.config.Logger.Info("clients are passed through to the source of an import", "source", next.server.Address)
	default:
		g.config.Logger.Info("Lateral serves its clients itself", "former_source", old.server.Address)
	}
	// An abandoned switch leaves the blocked relays connected to the server that is still in charge. Closing one
	// could lose an item that the unlocked source is popping for it, and its QUIT ends it after that reply.
	if old.pause != "" && reflect.DeepEqual(next.server, old.server) {
		return
	}
	// Outside a switch, no step HangUp follows. Give the old relays a moment to deliver their last replies.
	hangUp := g.planHangUp()
	g.running.Go(func() {
		sleep.For(g.alive, settleTime)
		hangUp()
	})
}

// dismissUnless disconnects the import command on this host if another one has replaced it, or if the import
// has been canceled. It would otherwise keep changing Lateral's keys.
func (g *Gate) dismissUnless(current string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.driver != "" && g.driver != current {
		g.dismiss()
		g.driver, g.dismiss = "", nil
	}
}

// dial opens a connection, and counts it if it leads to the source.
func (g *Gate) dial(server *source.Server, ctx context.Context) (net.Conn, error) {
	if server.Address != g.period.Load().server.Address {
		return g.config.Connect(server, ctx)
	}
	g.dials.Add(1)
	conn, err := g.config.Connect(server, ctx)
	if err != nil {
		g.dials.Add(-1)
	}
	return conn, err
}

// IsOn reports whether the source of an import is in charge.
func (g *Gate) IsOn() bool { return g.period.Load().isOn() }

// A Status describes the source of an import, as one host sees it.
type Status struct {
	Source  string // the address of the server that is in charge, or "" if Lateral is
	Failure string // why that server cannot serve this host's clients, or ""
	Refusal string // why it refuses the host's own requests, which does not affect the clients, or ""
}

// Status returns this host's view of the source.
func (g *Gate) Status() Status {
	p := g.period.Load()
	// A witness does not follow a Sentinel's failovers, so it knows only the address that the operator gave.
	if !g.config.ServesClients() {
		return Status{Source: p.name}
	}
	status := Status{Source: p.server.Address}
	switch err := p.failure.Load(); {
	case err == nil || *err == nil:
	case source.IsRefusal(*err) || respclient.Is(*err, "NOPERM"):
		status.Refusal = (*err).Error()
	default:
		status.Failure = "the source of an import cannot serve its clients: " + (*err).Error()
	}
	return status
}

// Take relays a connection to the source. During a switch, it holds the connection until the outcome is
// known. Take does not block.
func (g *Gate) Take(c Client) {
	g.running.Go(func() {
		defer g.taken.Add(-1)
		if g.taken.Add(1) > int64(g.config.MaxClients()) {
			c.Conn.SetDeadline(time.Now().Add(time.Second))
			io.WriteString(c.Conn, "-ERR max number of clients reached\r\n")
			c.Close()
			return
		}
		for giveUp, wasHeld := time.After(maxHold), false; ; wasHeld = true {
			p := g.period.Load()
			// A client that has disconnected while it was held may have repeated its requests on another connection.
			if wasHeld && c.HasHungUp() {
				break
			}
			if !p.isOn() {
				c.Serve()
				return
			}
			if r := newRelay(g, p, c); p.opened.Err() != nil && g.add(r) {
				r.run()
				break
			}
			select {
			case <-p.opened.Done():
				if g.alive.Err() == nil {
					continue
				}
			case <-giveUp:
			}
			break
		}
		c.Close()
	})
}

// add registers a relay, unless its period is over. A switch therefore misses no relay.
func (g *Gate) add(r *relay) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r.period.over.Err() != nil {
		return false
	}
	g.relays[r] = true
	return true
}

// remove is called when the source can no longer run a request of the relay.
func (g *Gate) remove(r *relay) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.relays, r)
}

func (g *Gate) countRelays() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.relays)
}

// settleTime is how long the source gets to answer the last requests of the relays. A relay that is still open
// afterwards is taken to be blocked.
const settleTime = 250 * time.Millisecond

// settle waits until all relays have ended, or for settleTime.
func (g *Gate) settle(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	await(ctx, func() bool { return g.countRelays() == 0 })
}

// hangUp closes the sending side of all relays whose period is over.
func (g *Gate) hangUp() { g.planHangUp()() }

// planHangUp returns a function that closes the sending side of the relays whose period is over now. It leaves out the
// relays of a later pause, which must stay open until the source is locked.
func (g *Gate) planHangUp() func() {
	g.mu.Lock()
	defer g.mu.Unlock()
	ended := map[*period]bool{}
	for r := range g.relays {
		if r.period.over.Err() != nil {
			ended[r.period] = true
		}
	}
	return func() {
		for p := range ended {
			p.hangUp()
		}
	}
}

// await polls a condition, and reports whether it became true before ctx was canceled.
func await(ctx context.Context, condition func() bool) bool {
	for !condition() {
		if ctx.Err() != nil {
			return false
		}
		sleep.For(ctx, 2*time.Millisecond)
	}
	return true
}
