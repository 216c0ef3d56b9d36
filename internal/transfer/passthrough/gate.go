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

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/db/shared"
)

// Config connects a Gate with its host's Redis server.
type Config struct {
	Shared *shared.Store
	Bus    *bus.Bus // must pass requests with Verb to Gate.Answer
	Logger *slog.Logger
	RunID  string // this host's run_id in INFO

	// ServesClients is false on a witness.
	ServesClients func() bool
	// InContact reports whether this host would learn of a change of the shared settings before the change
	// completes.
	InContact func() bool
	// CloseClients closes the connections that this host serves itself. It must not block.
	CloseClients func()
	MaxClients   func() int
	// Connect opens a connection to the source. If it is nil, Source.Connect is used.
	Connect func(*Source, context.Context) (net.Conn, error)
}

// A Client is a new connection to the host's Redis port.
type Client struct {
	Conn net.Conn
	// NeedsLogin is true if Lateral would run no command of this client before a login.
	NeedsLogin bool
	// CheckLogin returns the error reply with which Lateral would refuse a login, or nil.
	CheckLogin func(user, password string) error
	// AnswerCheck returns the reply to a LATERAL.CHECK request.
	AnswerCheck func(words []string) []byte
	// Serve passes the connection to Lateral's own server, and Close closes it. The Gate calls one of them.
	Serve, Close func()
}

// maxPause limits how long new connections are held for a switch.
const maxPause = 5 * time.Second

// A Gate decides whether a host's clients are served by Lateral or by the source of an import.
type Gate struct {
	config  Config
	period  atomic.Pointer[period] // never nil
	running sync.WaitGroup         // the goroutines of connections and pauses
	taken   atomic.Int64           // the connections that are held or relayed
	dials   atomic.Int64           // the connections that relays have opened
	// unanswered is set when a relay stops waiting for the source, which may then still run its requests.
	unanswered atomic.Bool
	stopped    atomic.Bool

	mu     sync.Mutex // guards the fields below
	relays map[*relay]bool
	// driver is the import command that is connected to this host, and dismiss disconnects it.
	driver  string
	dismiss func()
}

// A period lasts as long as the state's Source and Pause do not change.
type period struct {
	state
	// over is canceled when the period ends, at which its relays stop passing requests. hungUp is canceled
	// when they must not wait any longer for the source to answer.
	over, hungUp context.Context
	end, hangUp  context.CancelFunc

	// Gate.monitor sets these fields. failure says why the source cannot serve this host's clients, or is nil.
	failure        atomic.Pointer[error]
	monitorAddress atomic.Pointer[string]
}

// New returns a Gate that is open until Start is called.
func New(c Config) *Gate {
	if c.Connect == nil {
		c.Connect = (*Source).Connect
	}
	g := &Gate{config: c, relays: map[*relay]bool{}}
	g.period.Store(newPeriod(state{}))
	return g
}

func newPeriod(s state) *period {
	p := &period{state: s}
	p.over, p.end = context.WithCancel(context.Background())
	p.hungUp, p.hangUp = context.WithCancel(context.Background())
	return p
}

// Start makes the Gate follow the cluster's state, until ctx is canceled. The returned function must be
// called after that, once Take is no longer called. It ends the relays, and waits for them.
func (g *Gate) Start(ctx context.Context) (stop func()) {
	unwatch := g.config.Shared.Watch(func(shared.Change) { g.follow(ctx, storedState(g.config.Shared)) })
	return func() {
		unwatch()
		g.stopped.Store(true)
		g.period.Load().end()
		g.settle(context.Background())
		g.hangUp()
		g.running.Wait()
	}
}

// follow begins a new period if the state has changed.
func (g *Gate) follow(ctx context.Context, next state) {
	g.dismissUnless(next.Import)
	// An import that is resumed does not disturb the clients.
	old := g.period.Load()
	if next.Pause == old.Pause && reflect.DeepEqual(next.Source, old.Source) {
		return
	}
	p := newPeriod(next)
	g.period.Store(p)
	old.end()
	g.unanswered.Store(false)
	switch {
	case next.Pause != "":
		g.running.Go(func() { g.limitPause(ctx, p) })
	case next.isOn():
		g.running.Go(func() { g.monitor(p) })
		g.config.Logger.Info("clients are passed through to the source of an import", "source", next.Source.Address)
	default:
		g.config.Logger.Info("Lateral serves its clients itself", "former_source", old.Source.Address)
	}
	// Outside a switch, no step HangUp follows. Give the old relays a moment to deliver their last replies.
	if next.Pause == "" {
		g.running.Go(func() {
			sleep.For(ctx, settleTime)
			g.hangUp()
		})
	}
	if next.isOn() {
		g.config.CloseClients()
	}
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

// limitPause gives the clients back to the source if the switch is not finished in time, for example because
// the import command has died.
func (g *Gate) limitPause(ctx context.Context, p *period) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.over, cancel)()
	for sleep.For(ctx, maxPause); ctx.Err() == nil; sleep.For(ctx, time.Second) {
		if err := g.unpause(ctx, p.Pause); err != nil && ctx.Err() == nil {
			g.config.Logger.Warn("the switch of an import was not finished, and clients cannot be passed through yet", "error", err)
		}
	}
}

// IsOn reports whether the source of an import is in charge.
func (g *Gate) IsOn() bool { return g.period.Load().isOn() }

// Status returns the address of the source that is in charge, or "". If that source cannot serve this host's
// clients, failure says why.
func (g *Gate) Status() (source, failure string) {
	p := g.period.Load()
	if err := p.failure.Load(); err != nil {
		failure = "the source of an import cannot serve its clients: " + (*err).Error()
	}
	return p.Source.Address, failure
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
		for !g.stopped.Load() {
			p := g.period.Load()
			if !p.isOn() {
				c.Serve()
				return
			}
			if r := newRelay(g, p, c); p.Pause == "" && g.add(r) {
				r.run()
				break
			}
			<-p.over.Done()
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
func (g *Gate) hangUp() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for r := range g.relays {
		if r.period.over.Err() != nil {
			r.period.hangUp()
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
