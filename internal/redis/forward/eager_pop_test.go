// SPDX-License-Identifier: Apache-2.0

//go:build ci

package forward_test

import (
	"bytes"
	"context"
	"testing"

	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/testutil/resptest"
)

// A promptTarget answers each pop at once with the job "b", and records the request that puts it back.
type promptTarget struct {
	forward.Target
	putBack []byte
}

func (*promptTarget) AppendSettings(b []byte, _ *keyspace.Session) []byte { return b }

func (*promptTarget) SubmitParked(_ []byte, _ func(), offer func([]byte, error) bool) forward.ParkedResult {
	offer(forward.ReplyOf([]byte("*2\r\n$4\r\njobs\r\n$1\r\nb\r\n"), 0), nil)
	return nil
}

func (p *promptTarget) Repeat(_, _ context.Context, request []byte) ([]byte, error) {
	p.putBack = request
	return forward.ReplyOf([]byte("*1\r\n:2\r\n"), 0), nil
}

// A goneWorker is a client that has hung up.
type goneWorker struct{ forward.Client }

func (goneWorker) Restrictions() (*acl.User, acl.Renames) { return new(acl.User), nil }
func (goneWorker) Track(*command.Command, [][]byte)       {}
func (goneWorker) Record(*command.Sample)                 {}
func (goneWorker) Muted() bool                            { return false }
func (goneWorker) Closing() bool                          { return false }
func (goneWorker) Abandoned() bool                        { return true }

// A host may find the reply to a pop before it notices that the worker has hung up. The job then goes back
// into its queue, however prompt the reply was.
func TestEagerPopOfAWorkerThatHungUpIsPutBack(t *testing.T) {
	for worker, want := range map[forward.Client]bool{waitingWorker{}: false, goneWorker{}: true} {
		n, target := resptest.NewNode(t), new(promptTarget)
		c := resptest.NewClient(resptest.Keyspace(t, "0=R", func(name string) keyspace.Backend { return n.Backend(name, false) }))
		sender, pop := forward.NewSender(worker, &c.Runner, &c.Out), resptest.Words("BRPOP jobs 0")
		if !sender.AddPop(target, c.Table.LookupValid(pop), pop, false) {
			t.Fatal("AddPop refused the pop")
		}
		var reply []byte
		sender.SubmitPop(func(raw []byte, _ error) bool {
			reply = raw
			return true
		})
		if !sender.TryAnswer(reply) {
			sender.Answer(reply, nil)
		}
		if got := bytes.HasSuffix(target.putBack, []byte("\x05RPUSH\x04jobs\x01b")); got != want {
			t.Errorf("the job of a %T was put back = %t (%q), want %t", worker, got, target.putBack, want)
		}
	}
}

// Another event loop may send the request, and its reply may be answered before SubmitPop returns.
func TestEagerPopIsAnsweredWhileItIsSubmitted(t *testing.T) {
	n := resptest.NewNode(t)
	c := resptest.NewClient(resptest.Keyspace(t, "0=R", func(name string) keyspace.Backend { return n.Backend(name, false) }))
	sender, pop := forward.NewSender(waitingWorker{}, &c.Runner, &c.Out), resptest.Words("BRPOP jobs 0")
	if !sender.AddPop(new(promptTarget), c.Table.LookupValid(pop), pop, false) {
		t.Fatal("AddPop refused the pop")
	}
	sender.SubmitPop(func(raw []byte, err error) bool {
		sender.Answer(raw, err)
		return true
	})
	if got, want := string(c.Out.B), "*2\r\n$4\r\njobs\r\n$1\r\nb\r\n"; got != want || sender.Pending() {
		t.Errorf("reply = %q, pending = %t; want %q and nothing pending", got, sender.Pending(), want)
	}
}

type waitingWorker struct{ goneWorker }

func (waitingWorker) Abandoned() bool { return false }
