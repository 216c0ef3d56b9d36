// SPDX-License-Identifier: Apache-2.0

//go:build ci

package forward_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/testutil/resptest"
)

// A direct is a Route that calls an Executor in the same process, using a local region instead of Raft.
type direct struct {
	handle  func(forward.Tx, []byte) []byte
	tx      resptest.Tx
	calls   int
	failure error // if not nil, every call returns this error
	changed chan struct{}
}

func (d *direct) Call(_ context.Context, request []byte, _ bool) ([]byte, error) {
	d.calls++
	if d.failure != nil {
		return nil, d.failure
	}
	return d.handle(&d.tx, request), nil
}

func (d *direct) Submit(request []byte, slow bool, done func([]byte, error)) {
	done(d.Call(context.Background(), request, slow))
}

func (d *direct) Flush()                                       {}
func (d *direct) Result(raw []byte, err error) ([]byte, error) { return raw, err }
func (d *direct) Joined() bool                                 { return true }
func (d *direct) ReadsLocally() bool                           { return false }
func (d *direct) Changes(...string) (<-chan struct{}, func())  { return d.changed, func() {} }
func (d *direct) Count(uint64, uint64)                         {}

// An origin is a client that forwards the commands for database 0. Database 1 and the keys other:* stay local.
type origin struct {
	*resptest.Client
	route   *direct
	sender  *forward.Sender
	closing bool
	hungUp  bool
	delayed int
	samples []command.Sample
	onIdle  func() // called once when a read blocks; if nil, the read is canceled at once
	giveUp  context.CancelFunc
}

func newOrigin(t testing.TB) *origin {
	n := resptest.NewNode(t)
	space := resptest.Keyspace(t, "0=Forwarded,1=Other,other:*=Other", func(name string) keyspace.Backend {
		backend := n.Backend(name, false)
		backend.Forwarded = name == "Forwarded"
		return backend
	})
	o := &origin{Client: resptest.NewClient(space), route: &direct{changed: make(chan struct{}, 1)}}
	router := forward.NewRouter(space, func(r *keyspace.Region) forward.Route {
		o.route.tx.Store = r.Store
		config := forward.ExecutorConfig{Catalog: func() *acl.Catalog { return acl.NewCatalog(command.NewTable(nil)) },
			Table: o.Table, Logger: slog.New(slog.DiscardHandler), AnswerLimit: func() int { return 1 << 20 }}
		o.route.handle = forward.NewTxHandler(config, forward.TxConfig{Region: r, ScriptTime: time.Minute, MaxMessages: 1 << 20})
		return o.route
	})
	o.sender = router.NewSender(o, &o.Runner, &o.Out)
	return o
}

func (o *origin) Denied(*acl.Denial)                     {}
func (o *origin) Restrictions() (*acl.User, acl.Renames) { return new(acl.User), nil }

func (o *origin) Track(*command.Command, [][]byte)   {}
func (o *origin) Record(s *command.Sample)           { o.samples = append(o.samples, *s) }
func (o *origin) RecordErrors(command.ErrorCount)    {}
func (o *origin) Resumed(*command.Command, [][]byte) {}
func (o *origin) NotePublished(cache.NodeID)         {}
func (o *origin) AwaitPublished()                    {}
func (o *origin) Muted() bool                        { return false }
func (o *origin) SendReplies()                       {}
func (o *origin) Abandoned() bool                    { return o.hungUp }
func (o *origin) Returned(forward.Unit)              {}
func (o *origin) Closing() bool                      { return o.closing }
func (o *origin) CloseInDoubt(error)                 { o.closing = true }
func (o *origin) Disconnect(error)                   {}
func (o *origin) DelayRefusal(bool)                  { o.delayed++ }
func (o *origin) GiveUp(error)                       { o.Out.Simple("blocked") }

func (o *origin) Suspend([][]byte, time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancel(context.Background())
	if o.onIdle == nil {
		cancel()
	}
	o.giveUp = cancel
	return ctx, cancel
}

func (o *origin) Unlocked(wait func()) {
	if f := o.onIdle; f != nil {
		o.onIdle = nil
		f()
	} else {
		o.giveUp()
	}
	wait()
}

func (o *origin) parse(requests ...string) (parsed []command.Request) {
	for _, request := range requests {
		args := resptest.Words(request)
		parsed = append(parsed, command.Request{Command: o.Table.LookupValid(args), Args: args})
	}
	return parsed
}

func (o *origin) enqueue(requests ...string) {
	o.Out.Truncate(0)
	for _, r := range o.parse(requests...) {
		o.sender.Send(forward.ReachOf(o.Session, r.Command, r.Args), r.Command, r.Args)
	}
}

// pipeline forwards requests and returns their replies.
func (o *origin) pipeline(requests ...string) string {
	o.enqueue(requests...)
	o.sender.Flush()
	return resptest.Show(o.Out.B)
}

func (o *origin) exec(requests ...string) string {
	o.Out.Truncate(0)
	queued := o.parse(requests...)
	o.sender.Exec(forward.ReachOfTransaction(o.Session, &o.Watched, queued), &o.Watched, queued)
	o.Unwatch()
	return resptest.Show(o.Out.B)
}

func (o *origin) watch(request string) string {
	o.Out.Truncate(0)
	r := o.parse(request)[0]
	o.sender.Watch(forward.ReachOf(o.Session, r.Command, r.Args), &o.Watched, r.Args)
	return resptest.Show(o.Out.B)
}

func expect(t *testing.T, got, want string) {
	t.Helper()
	resptest.Step{Where: t.Name(), Reply: want}.Check(t, got)
}

// inVirtualTime runs f with a new forwarding client under synctest, so that the results do not depend on the
// machine's speed.
func inVirtualTime(t *testing.T, f func(t *testing.T, o *origin)) {
	synctest.Test(t, func(t *testing.T) { f(t, newOrigin(t)) })
}

// The scenarios of package command pass when forwarded. Scenarios that need a second database or local connection
// state are skipped.
func TestScenarios(t *testing.T) {
	scenarios := resptest.ReadScenarios(t, "../command/testdata/*.txt")
	inVirtualTime(t, func(t *testing.T, o *origin) {
		leaves := func(step resptest.Step) bool {
			cmd := o.Table.Lookup(resptest.Words(step.Request)[0])
			return cmd != nil && cmd.Has(command.Selects|command.OtherDatabases|command.Watches|command.Linearizable|command.Connection)
		}
		for _, scenario := range scenarios {
			if slices.ContainsFunc(scenario, leaves) {
				continue
			}
			o.pipeline("FLUSHDB")
			for _, step := range scenario {
				args := resptest.Words(step.Request)
				if cmd := o.Table.LookupValid(args); cmd != nil && forward.ReachOf(o.Session, cmd, args).Forwarded() {
					step.Check(t, o.pipeline(step.Request))
				} else {
					step.Check(t, o.Do(args))
				}
			}
		}
		if o.route.calls < len(scenarios) {
			t.Errorf("%d requests were forwarded, want at least %d", o.route.calls, len(scenarios))
		}
	})
}

func TestPipelineIsOneCall(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, o *origin) {
		expect(t, o.pipeline("SET k 1", "INCR k", "LPUSH k x", "GET k"), `OK 2 -WRONGTYPE … "2"`)
		expect(t, fmt.Sprint(o.route.calls), "1")
	})
}

func TestOtherRegionsAreRefused(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, o *origin) {
		const refusal = "a command, transaction or script that uses an exact region…"
		expect(t, o.pipeline("SET k 1", "MSET k 2 other:k 2"), "OK -ERR "+refusal)
		expect(t, o.pipeline("MOVE k 1"), "-ERR "+refusal)
		expect(t, o.exec("SET k 3", "GET other:k"), "-EXECABORT "+refusal)
		for _, call := range []string{"redis.call('get','other:k')", "redis.call('select',1); redis.call('get','k')", "redis.call('flushall')"} {
			expect(t, o.pipeline(`EVAL "`+call+`; redis.call('set','k',4)" 1 k`), "-ERR "+refusal+"; nothing was written")
		}
		expect(t, o.pipeline(`EVAL "redis.call('select',0); return redis.call('get','k')" 1 k`), `"1"`)
	})
}

func TestWatchUsesTheOtherMembersVersions(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, o *origin) {
		o.pipeline("SET k 1")
		expect(t, o.watch("WATCH k absent"), "OK")
		expect(t, o.exec("INCR k"), "[2]")
		expect(t, o.watch("WATCH k"), "OK")
		o.pipeline("INCR k")
		expect(t, o.watch("WATCH k"), "OK") // a second WATCH keeps the version from the first
		expect(t, o.exec("INCR k"), "nil")

		o.route.failure = cache.ErrNoMajority
		expect(t, o.watch("WATCH absent"), "-CLUSTERDOWN …")
		o.route.failure = nil
		expect(t, o.exec("INCR k"), "nil")
	})
}

func TestMessagesArePublishedByTheOriginAfterTheCommit(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, o *origin) {
		expect(t, o.exec("SET k 1", "PUBLISH c committed"), "[OK 0]")
		expect(t, o.pipeline(`EVAL "redis.call('publish','c','aborted'); redis.call('get','other:k')" 1 k`), "-ERR …")
		expect(t, strings.Join(o.Published, ","), "c committed")
	})
}

func TestBlockedReadWaitsAtTheOrigin(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, o *origin) {
		write := func(request string) func() {
			return func() {
				resptest.NewClient(o.Session.Keyspace()).Do(resptest.Words(request))
				o.route.changed <- struct{}{}
			}
		}
		o.onIdle = write("RPUSH q job")
		expect(t, o.pipeline("SET before 1", "BLPOP q 0", "LLEN q"), `OK ["q" "job"] 0`)
		o.pipeline("XADD s 1-1 f old")
		o.onIdle = write("XADD s 2-1 f new") // a retry that evaluated $ again would miss this entry
		expect(t, o.pipeline("XREAD BLOCK 0 STREAMS s $"), `[["s" [["2-1" ["f" "new"]]]]]`)
	})
}

func TestFailuresOfAQueue(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, o *origin) {
		o.route.failure = cache.ErrNoMajority
		expect(t, o.pipeline("GET k"), "-CLUSTERDOWN …")
		expect(t, o.pipeline("BLPOP q 1"), "blocked")
		expect(t, o.pipeline("GET k"), "-LOADING …(CLUSTERDOWN)")
		expect(t, fmt.Sprint(o.delayed), "1")
		o.route.failure = cache.ErrInDoubt
		expect(t, o.pipeline("INCR n"), "-INDOUBT …")
		expect(t, o.pipeline("SET k 1")+fmt.Sprint(o.closing), "true")
	})
}

func TestSubmit(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, o *origin) {
		submit := func(requests ...string) (reply []byte) {
			o.enqueue(requests...)
			o.sender.Submit(func(raw []byte, _ error) { reply = raw })
			return reply
		}
		answered := o.sender.TryAnswer(submit("INCR n", "INCR n"))
		expect(t, fmt.Sprint(answered, o.sender.Pending(), " ", resptest.Show(o.Out.B)), "true false 1 2")

		reply := submit("INCR n", `EVAL "return redis.call('publish','c','m')" 1 n`)
		answered = o.sender.TryAnswer(reply)
		expect(t, fmt.Sprint(answered, len(o.Out.B)), "false 0")
		o.sender.Answer(reply, nil)
		expect(t, resptest.Show(o.Out.B), "3 0")

		o.enqueue("INCR n")
		o.sender.Answer(nil, forward.ErrNotRun)
		expect(t, resptest.Show(o.Out.B), "4")
	})
}

// recorder wraps a Route and records the requests passed to Call.
type recorder struct {
	forward.Route
	requests [][]byte
}

func (r *recorder) Call(ctx context.Context, request []byte, slow bool) ([]byte, error) {
	r.requests = append(r.requests, request)
	return r.Route.Call(ctx, request, slow)
}

// The leader of an exact region reports each command of a pipeline, transaction or script.
func TestLeaderReportsCommands(t *testing.T) {
	o := newOrigin(t)
	o.pipeline("SET k v", "SET l v", "LPOP k", "EVAL return(redis.call('strlen','k')) 0")
	o.exec("INCR k", "DEL k")
	var got []string
	for _, s := range o.samples[:len(o.samples)-1] { // The last is for EXEC, which only a server's table has.
		got = append(got, fmt.Sprintf("%s:%d:%d:%v", s.Command.Name, s.Count, s.Failed, s.Nested))
		if s.Untimed {
			t.Errorf("%s has no time", s.Command.Name)
		}
	}
	want := "SET:2:0:false LPOP:1:1:false STRLEN:1:0:true EVAL:1:0:false INCR:1:1:true DEL:1:0:true"
	if strings.Join(got, " ") != want {
		t.Errorf("samples as command:runs:failed:nested = %s, want %s", got, want)
	}
}

// The handler for forwarded requests returns a non-empty reply to any input, however malformed.
func FuzzRequest(f *testing.F) {
	o := newOrigin(f)
	seeds := &recorder{Route: o.route}
	router := forward.NewRouter(o.Session.Keyspace(), func(*keyspace.Region) forward.Route { return seeds })
	o.sender = router.NewSender(o, &o.Runner, &o.Out)
	o.pipeline("SET k v", "GET k", "XREAD BLOCK 1 STREAMS s $")
	o.watch("WATCH k")
	o.exec("PUBLISH c m", "DEL k")
	for _, request := range seeds.requests {
		f.Add(request)
		f.Add(request[:len(request)-1])
	}
	f.Add([]byte{})
	f.Add([]byte("\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\x7f"))
	f.Fuzz(func(t *testing.T, request []byte) {
		if reply := o.route.handle(&o.route.tx, request); len(reply) == 0 {
			t.Errorf("%q has no reply", request)
		}
	})
}

func (*origin) Reserve(int64, func()) bool { return false }

func (o *origin) Watch() (context.Context, func()) { return context.Background(), func() {} }
