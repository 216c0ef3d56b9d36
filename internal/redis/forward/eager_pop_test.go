// SPDX-License-Identifier: Apache-2.0

//go:build ci

package forward_test

import (
	"testing"

	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/testutil/resptest"
)

// A promptTarget answers each pop at once with the job "b".
type promptTarget struct{ forward.Target }

func (*promptTarget) AppendSettings(b []byte, _ *keyspace.Session) []byte { return b }

func (*promptTarget) SubmitParked(_ forward.Conn, _ []byte, offer func([]byte, error) bool) forward.ParkedResult {
	offer(forward.ReplyOf([]byte("*2\r\n$4\r\njobs\r\n$1\r\nb\r\n"), 0), nil)
	return nil
}

type waitingWorker struct{ forward.Client }

func (waitingWorker) Restrictions() (*acl.User, acl.Renames) { return new(acl.User), nil }
func (waitingWorker) Track(*command.Command, [][]byte)       {}
func (waitingWorker) Record(*command.Sample)                 {}
func (waitingWorker) Muted() bool                            { return false }
func (waitingWorker) Closing() bool                          { return false }
func (waitingWorker) Conn() forward.Conn                     { return nil }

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
