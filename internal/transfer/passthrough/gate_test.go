// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/db/settingstore"
	"lateral/internal/testutil/memnet"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// A rig is one host with a Gate, and a source that counts INCR requests. Lateral's own server answers "+lateral".
type rig struct {
	t       *testing.T
	gate    *Gate
	machine *memnet.Host

	counter     atomic.Int64
	minReplicas atomic.Int64 // the source's setting; writes fail unless it is 0
	demoted     atomic.Bool  // the source is a replica
	isOpen      atomic.Bool  // the source needs no login
	dismissed   atomic.Int64
	partitioned atomic.Bool // the host cannot learn whether its state is current
	otherHost   atomic.Pointer[cache.HostStatus]
	isRemote    atomic.Bool // protected mode applies to new clients
}

const token = 1234567

const (
	hostPort, sourcePort       = 6380, 6379
	hostAddress, sourceAddress = "10.0.0.1:6380", "10.0.0.1:6379"
)

func inRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, machine: memnet.New().Host(netip.MustParseAddr("10.0.0.1"))}
		store := settingstore.New(settingstore.Config{Admit: func(context.Context) error {
			if r.partitioned.Load() {
				return errors.New("no primary")
			}
			return nil
		}})
		r.gate = New(Config{Shared: store, Bus: bus.New(bus.Config{}), Logger: slog.New(slog.DiscardHandler), RunID: "own",
			ServesClients: func() bool { return true },
			Hosts: func() []cache.HostStatus {
				if other := r.otherHost.Load(); other != nil {
					return []cache.HostStatus{{ID: "own", Self: true, Primary: true}, *other}
				}
				return nil
			},
			Access:       func() Access { return Access{} },
			CloseClients: func() {},
			MaxClients:   func() int { return 10 },
			Connect:      func(s *source.Server, ctx context.Context) (net.Conn, error) { return r.machine.Dial(ctx, s.Address) },
		})
		ctx, cancel := context.WithCancel(t.Context())
		stop := r.gate.Start(ctx)
		r.listen(sourcePort, r.serveAsSource)
		r.listen(hostPort, r.serveAsHost)
		r.begin("first")
		test(r)
		cancel()
		stop()
		r.machine.Exit()
	})
}

func (r *rig) listen(port int, serve func(net.Conn)) {
	ln, err := r.machine.Listen(port)
	if err != nil {
		r.t.Fatal(err)
	}
	go func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			go serve(conn)
		}
	}()
}

func (r *rig) serveAsHost(conn net.Conn) {
	var denial error
	if r.isRemote.Load() {
		denial = errors.New("DENIED")
	}
	r.gate.Take(Client{Conn: conn, Denial: denial,
		AnswerCheck: func([][]byte) []byte { return []byte("+SERVING\r\n") },
		HasHungUp:   func() bool { return false },
		Serve:       func() { io.WriteString(conn, "+lateral\r\n") },
		Close:       func() { conn.Close() },
	})
}

func (r *rig) serveAsSource(conn net.Conn) {
	defer conn.Close()
	in := respclient.NewReader(conn)
	for request, err := in.Reply(); err == nil; request, err = in.Reply() {
		switch line := strings.Join(request.Texts(), " "); line {
		case "SLOW":
			time.Sleep(time.Second)
			fallthrough
		case "INCR":
			if r.minReplicas.Load() != 0 {
				io.WriteString(conn, "-NOREPLICAS\r\n")
				continue
			}
			fmt.Fprintf(conn, ":%d\r\n", r.counter.Add(1))
		case "BRPOP":
			io.Copy(io.Discard, in)
		case "QUIT":
			io.WriteString(conn, "+OK\r\n")
			return
		case "CONFIG SET min-replicas-to-write 0":
			r.minReplicas.Store(0)
			fallthrough
		case "AUTH old", "SET", "CONFIG SET min-replicas-max-lag 10":
			io.WriteString(conn, "+OK\r\n")
		case "AUTH wrong":
			io.WriteString(conn, "-WRONGPASS\r\n")
		case "CONFIG GET min-replicas-to-write":
			fmt.Fprintf(conn, "*2\r\n+name\r\n+%d\r\n", r.minReplicas.Load())
		case "CONFIG GET min-replicas-max-lag":
			io.WriteString(conn, "*2\r\n+name\r\n+10\r\n")
		case "ACL GETUSER default":
			fmt.Fprintf(conn, "*2\r\n+flags\r\n*2\r\n+on\r\n+%s\r\n", map[bool]string{true: "nopass"}[r.isOpen.Load()])
		case "INFO replication":
			if r.demoted.Load() {
				io.WriteString(conn, "$15\r\nmaster_host:new\r\n")
			} else {
				io.WriteString(conn, "$0\r\n\r\n")
			}
		case "INFO server":
			io.WriteString(conn, "$15\r\nrun_id:source\r\n\r\n")
		default:
			io.WriteString(conn, "-ERR by the source\r\n")
		}
	}
}

func (r *rig) try(q Request) string {
	q.Source.Address, q.Source.Password, q.Name = sourceAddress, cmp.Or(q.Source.Password, "old"), sourceAddress
	q.Token, q.Locks = token, []source.Lock{{Address: sourceAddress, MaxLag: 10}}
	q.Replaces = storedState(r.gate.config.Shared).Token
	return r.gate.Control(r.t.Context(), q, func() { r.dismissed.Add(1) }).Error
}

func (r *rig) begin(id string) {
	r.t.Helper()
	if failure := r.try(Request{Step: Begin, State: State{Import: id}}); failure != "" {
		r.t.Fatal(failure)
	}
}

// inFirstPause returns a step of the first attempt to switch.
func inFirstPause(step Step) Request {
	return Request{Step: step, State: State{Import: "first", Pause: "1"}}
}

func (r *rig) steps(steps ...Step) {
	r.t.Helper()
	for _, step := range steps {
		if failure := r.try(inFirstPause(step)); failure != "" {
			r.t.Fatalf("step %s: %s", step, failure)
		}
	}
}

// send opens a connection, and sends requests as one pipeline.
func (r *rig) send(requests ...string) *respclient.Conn {
	raw, err := r.machine.Dial(r.t.Context(), hostAddress)
	if err != nil {
		r.t.Fatal(err)
	}
	return sendOn(respclient.New(raw, time.Minute), requests...)
}

func sendOn(conn *respclient.Conn, requests ...string) *respclient.Conn {
	for _, request := range requests {
		conn.Send(strings.Fields(request)...)
	}
	conn.Flush()
	synctest.Wait()
	return conn
}

// expect reads replies. "closed" stands for the end of the connection.
func (r *rig) expect(conn *respclient.Conn, want ...string) {
	r.t.Helper()
	for i := range want {
		reply, err := conn.Reply()
		got := reply.Text
		if err != nil {
			got = "closed"
		}
		if !strings.HasPrefix(got, want[i]) {
			r.t.Errorf("reply %d = %q (%v), want %q", i, got, err, want[i])
		}
	}
}

// At the switch, a request either runs on the source and is answered, or reaches no server.
func TestSwitchAnswersEveryRequestThatTheSourceRuns(t *testing.T) {
	inRig(t, func(r *rig) {
		idle, worker, slow := r.send("SET"), r.send("BRPOP"), r.send("SLOW", "INCR")
		r.expect(idle, "OK")
		r.steps(Pause)
		// The reply to the relay's QUIT must not acknowledge this write.
		r.expect(sendOn(idle, "SET"), "closed")
		held := r.send("INCR")
		r.steps(HangUp)
		r.expect(slow, "1", "2", "closed")
		r.expect(worker, "closed")
		r.steps(Finish)
		r.expect(held, "lateral")
		if got, dismissed := r.counter.Load(), r.dismissed.Load(); got != 2 || dismissed != 0 {
			t.Errorf("the source has run %d increments, and the import was dismissed %d times; want 2 and 0", got, dismissed)
		}
	})
}

func TestUnfinishedSwitchUnlocksTheSource(t *testing.T) {
	inRig(t, func(r *rig) {
		r.steps(Pause, HangUp)
		r.minReplicas.Store(token)
		r.expect(r.send("INCR"), "1")
		if failure := r.try(inFirstPause(Finish)); failure == "" || !r.gate.IsOn() {
			t.Error("Finish has succeeded after the end of the pause, so the source's latest write is lost")
		}
		// A command that was frozen sets its lock long after the pause.
		r.minReplicas.Store(token)
		time.Sleep(time.Second)
		r.expect(r.send("INCR"), "2")
	})
}

// The source of an abandoned switch accepts pushes, so closing a blocked worker's connection could lose an item.
func TestAbandonedSwitchKeepsBlockedWorkers(t *testing.T) {
	inRig(t, func(r *rig) {
		worker := r.send("BRPOP")
		r.steps(Pause, Resume)
		time.Sleep(time.Minute)
		if got := r.gate.countRelays(); got != 1 {
			t.Errorf("open relays after the abandoned switch = %d, want the worker's", got)
		}
		// The next switch must still end that relay.
		r.steps(Pause, HangUp)
		r.expect(worker, "closed")
	})
}

func TestDisconnectedCommandEndsThePauseAtOnce(t *testing.T) {
	inRig(t, func(r *rig) {
		caller, disconnect := context.WithCancel(r.t.Context())
		r.gate.Control(caller, inFirstPause(Pause), nil)
		disconnect()
		synctest.Wait()
		if pause := storedState(r.gate.config.Shared).Pause; pause != "" {
			t.Errorf("the state has the pause %q, want none", pause)
		}
	})
}

// A host may have acted on a recorded outcome before it crashed, so no other host may reverse it.
func TestRecordedOutcomeIsFinal(t *testing.T) {
	inRig(t, func(r *rig) {
		r.steps(Pause, HangUp)
		r.minReplicas.Store(token)
		r.gate.change(r.t.Context(), func(s *State) error {
			s.Outcome = Finish
			return nil
		})
		r.expect(r.send("INCR"), "lateral")
		if got := r.minReplicas.Load(); got != token {
			t.Errorf("min-replicas-to-write = %d after the switch, want %d", got, token)
		}
	})
}

// A host that may have missed the switch neither unlocks the source, nor relays reads of its outdated keys.
func TestDoubtfulLockStays(t *testing.T) {
	for name, lock := range map[string]int64{"the host is partitioned": token, "another import has set it": token + 1} {
		inRig(t, func(r *rig) {
			conn := r.send("INCR")
			r.expect(conn, "1")
			r.partitioned.Store(lock == token)
			r.minReplicas.Store(lock)
			time.Sleep(time.Second)
			r.expect(sendOn(conn, "SET"), "closed")
			r.expect(r.send("SET"), "closed")
			if got, failure := r.minReplicas.Load(), r.gate.Status().Failure; got != lock || failure == "" {
				t.Errorf("%s: min-replicas-to-write = %d, failure %q; want %d and a failure", name, got, failure, lock)
			}
		})
	}
}

func TestPauseNeedsEveryHostThatServesClients(t *testing.T) {
	for _, other := range []cache.HostStatus{{State: cache.HostMissing}, {State: cache.HostCurrent}, {State: cache.HostMissing, Witness: true}} {
		inRig(t, func(r *rig) {
			r.otherHost.Store(&other)
			if failure := r.try(inFirstPause(Pause)); (failure == "") != other.Witness {
				t.Errorf("Pause without an answer from %+v says %q, want success only without a witness", other, failure)
			}
		})
	}
}

func TestLaterCommandReplacesTheEarlierCommandOnly(t *testing.T) {
	inRig(t, func(r *rig) {
		conn := r.send("INCR")
		r.begin("second")
		r.expect(sendOn(conn, "INCR"), "1", "2")
		if failure := r.try(inFirstPause(Pause)); failure == "" || r.dismissed.Load() != 1 {
			t.Errorf("the first import was dismissed %d times, and its Pause says %q; want 1 and an error", r.dismissed.Load(), failure)
		}
		r.steps(Cancel)
		r.expect(conn, "closed")
		if got := r.dismissed.Load(); got != 2 {
			t.Errorf("after Cancel, %d imports are dismissed, want 2", got)
		}
	})
}

func TestSourceDecidesLogins(t *testing.T) {
	inRig(t, func(r *rig) {
		r.isRemote.Store(true)
		conn := r.send("AUTH wrong", "AUTH old")
		r.expect(conn, "WRONGPASS", "OK")
		// The source refuses the host's own password, which does not concern the clients.
		r.try(Request{Step: Begin, State: State{Source: source.Server{Password: "wrong"}}})
		r.expect(sendOn(conn, "INCR"), "1")
		if status := r.gate.Status(); status.Refusal == "" || status.Failure != "" {
			t.Errorf("Status = %+v, want only a refusal", status)
		}
	})
}

func TestProtectedModeKeepsRemoteClientsFromAnOpenSource(t *testing.T) {
	inRig(t, func(r *rig) {
		r.isOpen.Store(true)
		time.Sleep(time.Second)
		r.expect(r.send("INCR"), "1")
		r.isRemote.Store(true)
		r.expect(r.send("INCR"), "DENIED", "closed")
	})
}

func TestHealthCheckIsAnsweredByTheHost(t *testing.T) {
	inRig(t, func(r *rig) { r.expect(r.send("LATERAL.CHECK ID", "INCR"), "SERVING", "1") })
}

func TestProbeRefusesAnotherServer(t *testing.T) {
	inRig(t, func(r *rig) {
		for runID, want := range map[string]string{"source": "", "other": "another server", "own": "source itself"} {
			if got := r.try(Request{Step: Probe, State: State{RunID: runID}}); !strings.Contains(got, want) || (want == "") != (got == "") {
				t.Errorf("Probe for run_id %s = %q, want %q", runID, got, want)
			}
		}
	})
}

func TestFailureOfTheSourceIsNoticedWithoutClients(t *testing.T) {
	inRig(t, func(r *rig) {
		for _, demoted := range []bool{false, true, false} {
			r.demoted.Store(demoted)
			time.Sleep(3 * monitorInterval)
			if failure := r.gate.Status().Failure; strings.Contains(failure, "replica of new") != demoted {
				t.Errorf("the source is a replica: %v; Status reports the failure %q", demoted, failure)
			}
		}
	})
}
