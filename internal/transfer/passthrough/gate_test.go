// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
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

	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/db/shared"
	"lateral/internal/testutil/memnet"
	"lateral/internal/transfer/respclient"
)

// A rig is one host with a Gate, and a source that counts INCR requests. Lateral's own server answers "+lateral".
type rig struct {
	t       *testing.T
	gate    *Gate
	machine *memnet.Host

	counter     atomic.Int64
	partitioned atomic.Bool
	demoted     atomic.Bool // the source is a replica
	dismissed   atomic.Int64
	password    string // Lateral's; the source accepts only "old" for the user default
}

const (
	hostPort, sourcePort       = 6380, 6379
	hostAddress, sourceAddress = "10.0.0.1:6380", "10.0.0.1:6379"
)

func inRig(t *testing.T, password string, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, machine: memnet.New().Host(netip.MustParseAddr("10.0.0.1")), password: password}
		r.gate = New(Config{Shared: shared.New(shared.Config{}), Bus: bus.New(bus.Config{}), Logger: slog.New(slog.DiscardHandler), RunID: "own",
			ServesClients: func() bool { return true },
			InContact:     func() bool { return !r.partitioned.Load() },
			CloseClients:  func() {},
			MaxClients:    func() int { return 10 },
			Connect:       func(s *Source, ctx context.Context) (net.Conn, error) { return r.machine.Dial(ctx, s.Address) },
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
	r.gate.Take(Client{Conn: conn, NeedsLogin: r.password != "",
		CheckLogin: func(_, password string) error {
			if password != r.password {
				return errors.New("WRONGPASS by Lateral")
			}
			return nil
		},
		AnswerCheck: func([]string) []byte { return []byte("+SERVING\r\n") },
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
			fmt.Fprintf(conn, ":%d\r\n", r.counter.Add(1))
		case "BRPOP":
			io.Copy(io.Discard, in)
		case "QUIT":
			io.WriteString(conn, "+OK\r\n")
			return
		case "AUTH old", "AUTH default old", "HELLO 3 AUTH default old", "SET":
			io.WriteString(conn, "+OK\r\n")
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
	q.Source, q.Name = Source{Address: sourceAddress, Password: "old"}, sourceAddress
	return r.gate.Control(r.t.Context(), q, func() { r.dismissed.Add(1) }).Error
}

func (r *rig) begin(id string) {
	r.t.Helper()
	if failure := r.try(Request{Step: Begin, Import: id}); failure != "" {
		r.t.Fatal(failure)
	}
}

func (r *rig) steps(steps ...Step) {
	r.t.Helper()
	for _, step := range steps {
		if failure := r.try(Request{Step: step, Import: "first", Pause: "1"}); failure != "" {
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
	inRig(t, "", func(r *rig) {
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

func TestUnfinishedSwitchLeavesTheSourceInCharge(t *testing.T) {
	inRig(t, "", func(r *rig) {
		r.steps(Pause, HangUp)
		r.expect(r.send("INCR"), "1")
		if failure := r.try(Request{Step: Finish, Import: "first", Pause: "1"}); failure == "" || !r.gate.IsOn() {
			t.Error("Finish has succeeded after the end of the pause, so the source's latest write is lost")
		}
	})
}

func TestPartitionedHostPassesNoRequest(t *testing.T) {
	inRig(t, "", func(r *rig) {
		conn := r.send("INCR")
		r.expect(conn, "1")
		r.partitioned.Store(true)
		r.expect(sendOn(conn, "INCR"), "closed")
	})
}

func TestResumedImportReplacesTheEarlierCommandOnly(t *testing.T) {
	inRig(t, "", func(r *rig) {
		conn := r.send("INCR")
		r.begin("second")
		r.expect(sendOn(conn, "INCR"), "1", "2")
		if failure := r.try(Request{Step: Pause, Import: "first", Pause: "1"}); failure == "" || r.dismissed.Load() != 1 {
			t.Errorf("the first import was dismissed %d times, and its Pause says %q; want 1 and an error", r.dismissed.Load(), failure)
		}
		r.steps(Cancel)
		r.expect(conn, "closed")
		if got := r.dismissed.Load(); got != 2 {
			t.Errorf("after Cancel, %d imports are dismissed, want 2", got)
		}
	})
}

func TestLateralsPasswordProtectsTheSource(t *testing.T) {
	inRig(t, "new", func(r *rig) {
		r.expect(r.send("INCR", "HELLO 3", "AUTH old", "LATERAL.CHECK", "AUTH new", "INCR", "AUTH new"),
			"NOAUTH", "NOAUTH", "WRONGPASS by Lateral", "SERVING", "OK", "1", "OK")
		r.expect(r.send("HELLO 3 AUTH default new", "INCR"), "OK", "2")
		// A user that the source does not know must not act as the source's user default.
		r.expect(r.send("AUTH shop new", "INCR"), "ERR by the source", "closed")
	})
}

func TestHealthCheckIsAnsweredByTheHost(t *testing.T) {
	inRig(t, "", func(r *rig) { r.expect(r.send("LATERAL.CHECK ID", "INCR"), "SERVING", "1") })
}

func TestProbeRefusesAnotherServer(t *testing.T) {
	inRig(t, "", func(r *rig) {
		for runID, want := range map[string]string{"source": "", "other": "another server", "own": "source itself"} {
			if got := r.try(Request{Step: Probe, RunID: runID}); !strings.Contains(got, want) || (want == "") != (got == "") {
				t.Errorf("Probe for run_id %s = %q, want %q", runID, got, want)
			}
		}
	})
}

func TestFailureOfTheSourceIsNoticedWithoutClients(t *testing.T) {
	inRig(t, "", func(r *rig) {
		for _, demoted := range []bool{false, true, false} {
			r.demoted.Store(demoted)
			time.Sleep(3 * monitorInterval)
			if _, failure := r.gate.Status(); strings.Contains(failure, "replica of new") != demoted {
				t.Errorf("the source is a replica: %v; Status reports the failure %q", demoted, failure)
			}
		}
	})
}
