// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"lateral/internal/db/shared"
	"lateral/internal/transfer/respclient"
)

// A Step is what lateral import asks of the cluster. The values are part of the wire protocol.
type Step string

// The steps. The package comment explains those of the switch.
const (
	Describe Step = "describe" // changes nothing
	List     Step = "list"     // lists the relays of all hosts
	Probe    Step = "probe"    // checks that all hosts reach the server with Request.RunID
	Begin    Step = "begin"    // puts the source in charge, in place of any other import
	Pause    Step = "pause"
	HangUp   Step = "hang-up"
	Unpause  Step = "unpause" // abandons an attempt to switch
	Finish   Step = "finish"
	Cancel   Step = "cancel" // gives the clients to Lateral, whatever keys it has
)

// A Request asks for a step.
type Request struct {
	Step   Step   `json:"step"`
	Import string `json:"import,omitempty"` // identifies the import command
	Pause  string `json:"pause,omitempty"`  // identifies an attempt to switch

	// These fields are for Probe and Begin.
	Source Source `json:"source,omitzero"`
	Name   string `json:"name,omitempty"` // the address that the operator gave
	RunID  string `json:"run_id,omitempty"`
}

// A Reply is the result of a step.
type Reply struct {
	// Name is the Request.Name of the source that is in charge after the step, or "".
	Name string `json:"name,omitempty"`
	// List returns the addresses from which hosts are connected to the source, and how many connections they
	// have opened since they started.
	Relays   []string `json:"relays,omitempty"`
	Monitors []string `json:"monitors,omitempty"`
	Dials    int64    `json:"dials,omitempty"`
	Error    string   `json:"error,omitempty"`
}

// Verb is the verb of the requests that hosts send each other over the bus.
const Verb = "pass-through"

// stepTimeout limits each step. It is longer than maxPause, since the hosts end a pause by themselves.
const stepTimeout = 15 * time.Second

var errNoPause = errors.New("the pause has ended")

// Control carries out a step for the whole cluster. dismiss disconnects the caller. It is called if the caller's
// import is later canceled or replaced, and must not block.
func (g *Gate) Control(ctx context.Context, q Request, dismiss func()) (reply Reply) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	var err error
	switch q.Step {
	case Describe:
	case List, Probe, HangUp:
		reply, err = g.askAll(ctx, q)
	case Begin:
		err = g.begin(ctx, q, dismiss)
	case Pause:
		err = g.change(ctx, func(s state) (state, error) {
			if s.Import != q.Import {
				return s, errors.New("the import has been canceled or replaced")
			}
			s.Pause = q.Pause
			return s, nil
		})
		if err == nil {
			_, err = g.askAll(ctx, q)
		}
	case Unpause:
		err = g.unpause(ctx, q.Pause)
	case Finish, Cancel:
		err = g.end(ctx, q)
	default:
		err = fmt.Errorf("unknown step %.40q", q.Step)
	}
	if err != nil {
		reply.Error = err.Error()
	}
	reply.Name = storedState(g.config.Shared).Name
	return reply
}

// change replaces the state, and waits until the new state is in force on all hosts that serve clients.
func (g *Gate) change(ctx context.Context, edit func(state) (state, error)) error {
	return g.config.Shared.WithLockLikeKeys(ctx, func(l *shared.Lock) error {
		// The reservation makes this change lose against later ones, should it be stranded on this host.
		if err := l.Reserve(ctx); err != nil {
			return err
		}
		next, err := edit(storedState(g.config.Shared))
		if err != nil {
			return err
		}
		return l.Put(ctx, next.entry())
	})
}

func (g *Gate) begin(ctx context.Context, q Request, dismiss func()) error {
	// Relays use only the password of the user default, so store no other.
	if q.Source.User == "default" {
		q.Source.User = ""
	} else if q.Source.User != "" {
		q.Source.Password = ""
	}
	err := g.change(ctx, func(state) (state, error) { return state{Source: q.Source, Name: q.Name, Import: q.Import}, nil })
	if err != nil {
		return err
	}
	g.setDriver(q.Import, dismiss)
	g.dismissUnless(storedState(g.config.Shared).Import)
	return nil
}

func (g *Gate) setDriver(id string, dismiss func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.driver, g.dismiss = id, dismiss
}

func (g *Gate) unpause(ctx context.Context, pause string) error {
	err := g.change(ctx, func(s state) (state, error) {
		if s.Pause != pause {
			return s, errNoPause
		}
		s.Pause = ""
		return s, nil
	})
	if err == errNoPause {
		return nil
	}
	return err
}

// end gives the clients to Lateral.
func (g *Gate) end(ctx context.Context, q Request) error {
	return g.change(ctx, func(s state) (state, error) {
		if q.Step == Finish && (s.Pause == "" || s.Pause != q.Pause) {
			return s, errNoPause
		}
		g.releaseDriver(q.Import)
		return state{}, nil
	})
}

// releaseDriver keeps an import command that ends its own import from being disconnected.
func (g *Gate) releaseDriver(id string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.driver == id {
		g.driver, g.dismiss = "", nil
	}
}

// askAll carries out a step on this host and on all linked hosts, and combines their replies.
func (g *Gate) askAll(ctx context.Context, q Request) (Reply, error) {
	question, _ := json.Marshal(q) // cannot fail for strings and bytes
	own := make(chan Reply, 1)
	go func() { own <- g.answer(ctx, q) }()
	answers, err := g.config.Bus.Ask(ctx, 0, Verb, string(question))
	all := <-own
	if all.Error != "" {
		return all, errors.New("this host: " + all.Error)
	}
	if err != nil {
		return all, fmt.Errorf("a host has not answered: %w", err)
	}
	for _, answer := range answers {
		var reply Reply
		if json.Unmarshal([]byte(answer.Text), &reply) != nil {
			reply.Error = "it runs a release that cannot pass clients through"
		}
		if reply.Error != "" {
			return all, errors.New(answer.Host + ": " + reply.Error)
		}
		all.Relays, all.Dials = append(all.Relays, reply.Relays...), all.Dials+reply.Dials
		all.Monitors = append(all.Monitors, reply.Monitors...)
	}
	return all, nil
}

// Answer carries out this host's part of a step for another host. It blocks.
func (g *Gate) Answer(question string) string {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	var q Request
	json.Unmarshal([]byte(question), &q) // a malformed question has no step
	text, _ := json.Marshal(g.answer(ctx, q))
	return string(text)
}

func (g *Gate) answer(ctx context.Context, q Request) (reply Reply) {
	if !g.config.ServesClients() {
		return reply
	}
	// A host must answer well before the pause ends.
	ctx, cancel := context.WithTimeout(ctx, maxPause/2)
	defer cancel()
	switch q.Step {
	case List:
		reply.Relays, reply.Dials = g.listRelays(), g.dials.Load()
		if address := g.period.Load().monitorAddress.Load(); address != nil {
			reply.Monitors = []string{*address}
		}
	case Probe:
		if err := g.probe(ctx, q); err != nil {
			reply.Error = err.Error()
		}
	case Pause:
		if !await(ctx, func() bool { return g.period.Load().Pause == q.Pause }) {
			reply.Error = "it has not paused"
		}
		g.settle(ctx)
	case HangUp:
		g.hangUp()
		if !await(ctx, func() bool { return g.countRelays() == 0 }) || g.unanswered.Swap(false) {
			reply.Error = "the source has not closed all connections"
		}
	}
	return reply
}

func (g *Gate) listRelays() (addresses []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for r := range g.relays {
		if conn := r.source.Load(); conn != nil {
			addresses = append(addresses, (*conn).LocalAddr().String())
		}
	}
	return addresses
}

// probe checks that the source's address leads to the same server on this host as it does for the import
// command. That is not the case for an address such as 127.0.0.1.
func (g *Gate) probe(ctx context.Context, q Request) error {
	if q.RunID == g.config.RunID {
		return errors.New("it is the source itself")
	}
	raw, err := g.config.Connect(&q.Source, ctx)
	if err != nil {
		return err
	}
	conn := respclient.New(raw, 0)
	defer conn.Close()
	defer context.AfterFunc(ctx, conn.Close)()
	if _, err := conn.Do(q.Source.Greeting()...); err != nil {
		return err
	}
	info, err := conn.Do("INFO", "server")
	if err == nil && info.Field("run_id") != q.RunID {
		err = fmt.Errorf("it finds another server at %s", q.Source.Address)
	}
	return err
}
