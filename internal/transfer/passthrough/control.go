// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/textfmt"
	"lateral/internal/db/settingstore"
	"lateral/internal/transfer/source"
)

// A Step is what lateral import asks of the cluster. The values are part of the wire protocol.
type Step string

// The steps. The package comment explains those of the switch.
const (
	Describe Step = "describe" // changes nothing
	List     Step = "list"     // counts the hosts' connections to the source
	Probe    Step = "probe"    // checks that no host is missing, and that all reach the server of Request.State
	Begin    Step = "begin"    // stores Request.State, and dismisses any other import command
	Pause    Step = "pause"
	HangUp   Step = "hang-up"
	Finish   Step = "finish"
	Resume   Step = "resume" // abandons a pause, unless Finish has already been decided
	Cancel   Step = "cancel" // gives the clients to Lateral, whatever keys it has
)

// A Request asks for a step.
type Request struct {
	Step Step `json:"step"`
	// State is the whole new state for Begin. Probe uses its Source and RunID, and the steps of the switch use
	// its Import and Pause.
	State
	// Replaces is the Token of the state that Begin expects to find.
	Replaces source.Token `json:"replaces,omitempty"`
}

// A Reply is the result of a step.
type Reply struct {
	State State  `json:"state,omitzero"` // after the step
	Error string `json:"error,omitempty"`

	// The steps that all hosts carry out return these fields. Members has the hosts' IDs in the member list, and
	// Processes has IDs that change with each restart.
	Members   []string `json:"members,omitempty"`
	Processes []string `json:"processes,omitempty"`
	Access    Access   `json:"access,omitzero"` // each field is true if it is true on any host
	// Relayed counts the hosts' open relays, and Dials the connections that they have opened since they started.
	Relayed int64 `json:"relayed,omitempty"`
	Dials   int64 `json:"dials,omitempty"`
	// Quiet is how long the source has accepted no direct connection, or 0 if that is not known. HasSeenDirect is
	// false if the hosts have not watched it for longer than that.
	Quiet         time.Duration `json:"quiet,omitempty"`
	HasSeenDirect bool          `json:"seen_direct,omitempty"`
}

// Verb is the verb of the requests that hosts send each other over the bus.
const Verb = "pass-through"

// stepTimeout limits each step. It is longer than MaxPause, since the hosts end a pause by themselves.
const stepTimeout = 15 * time.Second

var (
	errNoPause  = errors.New("the pause has ended")
	errReplaced = errors.New("another lateral import has changed the move")
)

// Control carries out a step for the whole cluster. caller ends when the import command disconnects. dismiss
// disconnects the command if its import is later canceled or replaced, and must not block.
func (g *Gate) Control(caller context.Context, q Request, dismiss func()) (reply Reply) {
	ctx, cancel := context.WithTimeout(caller, stepTimeout)
	defer cancel()
	var err error
	switch q.Step {
	case Describe:
	case List, Probe, HangUp:
		reply, err = g.askAll(ctx, q)
	case Begin:
		err = g.begin(ctx, q, dismiss)
	case Pause:
		err = g.pause(ctx, caller, q)
	case Finish, Resume:
		err = g.conclude(ctx, q.Pause, q.Step)
	case Cancel:
		err = g.cancel(ctx)
	default:
		err = fmt.Errorf("unknown step %.40q", q.Step)
	}
	if err != nil {
		reply.Error = err.Error()
	}
	reply.State = storedState(g.config.Shared)
	return reply
}

// change edits the state, and waits until the new state is stored and in force on all hosts that serve clients.
func (g *Gate) change(ctx context.Context, edit func(*State) error) error {
	return g.config.Shared.WithLockLikeKeys(ctx, func(l *settingstore.Lock) error {
		// The reservation makes this change lose against later ones, should it be stranded on this host.
		if err := l.Reserve(ctx); err != nil {
			return err
		}
		s := storedState(g.config.Shared)
		wasPaused := s.Pause != ""
		if err := edit(&s); err != nil {
			return err
		}
		// Clients wait during a pause. Its changes may take effect before they are stored; see conclude.
		if wasPaused || s.Pause != "" {
			return l.PutAtOnce(s.entry())
		}
		return l.Put(ctx, s.entry())
	})
}

func (g *Gate) begin(ctx context.Context, q Request, dismiss func()) error {
	// End the pause of an earlier command. If that fails, the change below finds the pause.
	if pause := storedState(g.config.Shared).Pause; pause != "" {
		g.conclude(ctx, pause, Resume)
	}
	err := g.change(ctx, func(s *State) error {
		if s.Token != q.Replaces || s.Pause != "" {
			return errReplaced
		}
		// Keep watching the servers that an earlier attempt may have locked.
		for _, l := range s.Locks {
			if _, isListed := q.LockOf(l.Address); s.IsOn() && !isListed {
				q.Locks = append(q.Locks, l)
			}
		}
		*s = q.State
		return nil
	})
	if err != nil {
		return err
	}
	g.dismissUnless(q.Import)
	g.mu.Lock()
	g.driver, g.dismiss = q.Import, dismiss
	g.mu.Unlock()
	g.dismissUnless(storedState(g.config.Shared).Import)
	return nil
}

func (g *Gate) pause(ctx, caller context.Context, q Request) error {
	// Do not make the clients wait for MaxPause if the command is killed.
	g.running.Go(func() {
		select {
		case <-caller.Done():
			g.abandon(g.alive, q.Pause)
		case <-time.After(MaxPause):
		case <-g.alive.Done():
		}
	})
	err := g.change(ctx, func(s *State) error {
		if !s.IsOn() || s.Import != q.Import || s.Pause != "" {
			return errReplaced
		}
		s.Pause = q.Pause
		return nil
	})
	if err == nil {
		_, err = g.askAll(ctx, q)
	}
	return err
}

// conclude ends a pause with the wanted outcome, unless the other outcome has been recorded already.
//
// Neither serving clients nor unlocking the source can be taken back, but a change that a host has only begun can
// be lost in a crash, or be overruled by another host. The hosts therefore act on a second change, which is made
// only after the cluster has confirmed the first.
func (g *Gate) conclude(ctx context.Context, pause string, wanted Step) error {
	inPause := func(edit func(*State)) error {
		return g.change(ctx, func(s *State) error {
			if s.Pause == "" || s.Pause != pause {
				return errNoPause
			}
			edit(s)
			return nil
		})
	}
	if err := inPause(func(s *State) { s.Outcome = cmp.Or(s.Outcome, wanted) }); err != nil {
		return err
	}
	return inPause(func(s *State) {
		if s.Outcome == Finish {
			*s = State{SwitchedFrom: s.Name, Locks: s.Locks, Import: s.Import}
		}
		s.Pause, s.Outcome = "", ""
	})
}

// abandon concludes a pause in favor of the source, and keeps trying until the pause has ended.
func (g *Gate) abandon(ctx context.Context, pause string) {
	for ; ctx.Err() == nil && storedState(g.config.Shared).Pause == pause; sleep.For(ctx, time.Second) {
		// Finishing the change ends ctx, and must not cancel the wait for the other hosts.
		attempt, cancel := context.WithTimeout(g.alive, stepTimeout)
		err := g.conclude(attempt, pause, Resume)
		cancel()
		if err != nil && err != errNoPause && ctx.Err() == nil {
			g.config.Logger.Warn("the switch of an import was interrupted, and the hosts cannot agree on its outcome yet", "error", err)
		}
	}
}

func (g *Gate) cancel(ctx context.Context) error {
	return g.change(ctx, func(s *State) error {
		if s.Pause != "" {
			return errors.New("a switch is in progress")
		}
		if !s.IsOn() {
			return errReplaced
		}
		*s = State{}
		return nil
	})
}

// checkHosts returns an error if any host that serves clients is absent.
func (g *Gate) checkHosts(isAbsent func(cache.HostStatus) bool) error {
	for _, h := range g.config.Hosts() {
		if !h.Witness && h.State != cache.HostRefused && isAbsent(h) {
			return fmt.Errorf("%s is missing; start it, or remove it with lateral remove", textfmt.Host(h.Name))
		}
	}
	return nil
}

// askAll carries out a step on all hosts, and combines their replies. Except for List, it fails if a host that
// serves clients is missing, because that host may still be passing requests through.
func (g *Gate) askAll(ctx context.Context, q Request) (Reply, error) {
	isMissing := func(h cache.HostStatus) bool { return q.Step != List && h.State == cache.HostMissing }
	if err := g.checkHosts(isMissing); err != nil {
		return Reply{}, err
	}
	question, _ := json.Marshal(q) // cannot fail for strings, numbers and bytes
	own := make(chan Reply, 1)
	go func() { own <- g.answer(ctx, q) }()
	answers, err := g.config.Bus.Ask(ctx, 0, Verb, string(question))
	all := <-own
	if all.Error != "" {
		return all, errors.New("this host: " + all.Error)
	}
	if err != nil {
		return all, cmp.Or(g.checkHosts(isMissing), fmt.Errorf("a host has not answered: %w", err))
	}
	for _, answer := range answers {
		var reply Reply
		if json.Unmarshal([]byte(answer.Text), &reply) != nil || len(reply.Processes) == 0 {
			reply.Error = "it runs an earlier release"
		}
		if reply.Error != "" {
			return all, errors.New(answer.Host + ": " + reply.Error)
		}
		all.add(&reply)
	}
	return all, g.checkHosts(func(h cache.HostStatus) bool { return q.Step != List && !slices.Contains(all.Members, h.ID) })
}

// add adds the reply of another host.
func (r *Reply) add(other *Reply) {
	r.Members, r.Processes = append(r.Members, other.Members...), append(r.Processes, other.Processes...)
	r.Relayed, r.Dials = r.Relayed+other.Relayed, r.Dials+other.Dials
	r.Access.IsProtected = r.Access.IsProtected || other.Access.IsProtected
	r.Access.HasClusterMode = r.Access.HasClusterMode || other.Access.HasClusterMode
	if other.Quiet != 0 {
		r.Quiet, r.HasSeenDirect = other.Quiet, other.HasSeenDirect
	}
}

// Answer carries out this host's part of a step for another host. It blocks.
func (g *Gate) Answer(question string) string {
	var q Request
	json.Unmarshal([]byte(question), &q) // a malformed question has no step
	text, _ := json.Marshal(g.answer(context.Background(), q))
	return string(text)
}

func (g *Gate) answer(ctx context.Context, q Request) (reply Reply) {
	reply.Processes = []string{g.config.RunID}
	for _, h := range g.config.Hosts() {
		if h.Self {
			reply.Members = []string{h.ID}
		}
	}
	if !g.config.ServesClients() {
		return reply
	}
	// A host must answer well before the pause ends.
	ctx, cancel := context.WithTimeout(ctx, MaxPause/2)
	defer cancel()
	switch q.Step {
	case List:
		reply.Relayed, reply.Dials = g.relayed.Load(), g.dials.Load()
		if watch := g.direct.Load(); watch != nil {
			reply.Quiet, reply.HasSeenDirect = time.Since(watch.since), watch.hasSeen
		}
	case Probe:
		reply.Access = g.config.Access()
		if err := g.probe(ctx, q); err != nil {
			reply.Error = err.Error()
		}
	case Pause:
		// A monitor that is still running could remove the lock that follows.
		if !await(ctx, func() bool { return g.period.Load().pause == q.Pause && g.monitors.Load() == 0 }) {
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

// probe checks that the source's address leads to the same server on this host as it does for the import
// command. That is not the case for an address such as 127.0.0.1.
func (g *Gate) probe(ctx context.Context, q Request) error {
	if q.RunID == g.config.RunID {
		return errors.New("it is the source itself")
	}
	conn := g.connTo(q.Source, q.Source.Address)
	defer conn.Close()
	info, err := conn.Do(ctx, "INFO", "server")
	if err != nil {
		return err
	}
	if info.Field("run_id") != q.RunID {
		return fmt.Errorf("it finds another server at %s", q.Source.Address)
	}
	if q.Sentinels != nil {
		sentinels := q.Sentinels.Client(g.config.Connect)
		defer sentinels.Close()
		_, err = sentinels.Master(ctx)
	}
	return err
}
