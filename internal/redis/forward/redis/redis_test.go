// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/testutil/replicationtest"
)

// A mapStore is a fake region that keeps strings in a map. Its mode also serves as its name.
type mapStore struct {
	keyspace.Store
	mode     string
	elements map[string]cache.Element
	writes   uint64
	loadedAt time.Time
}

func (s *mapStore) Name() string                      { return s.mode }
func (s *mapStore) Mode() string                      { return s.mode }
func (s *mapStore) Attributes() *cache.Attributes     { return &cache.Attributes{Eternal: true} }
func (s *mapStore) Warm([]string)                     {}
func (s *mapStore) Acks() bool                        { return false }
func (s *mapStore) Asks() bool                        { return false }
func (s *mapStore) Waits() bool                       { return false }
func (s *mapStore) Now() int64                        { return time.Now().UnixMilli() }
func (s *mapStore) Freeze() int64                     { return s.Now() }
func (s *mapStore) Thaw()                             {}
func (s *mapStore) Tell()                             {}
func (s *mapStore) Removals(string) uint64            { return 0 }
func (s *mapStore) Check(cache.Command) error         { return nil }
func (s *mapStore) CheckMemory() error                { return nil }
func (s *mapStore) Loaded(int64) bool                 { return !time.Now().Before(s.loadedAt) }
func (s *mapStore) AwaitLoaded(context.Context) error { return cache.ErrLoading }

func (s *mapStore) Get(_ int64, key string) (cache.Element, bool) {
	e, found := s.elements[key]
	return e, found
}

func (s *mapStore) Do(_ context.Context, c cache.Command) (cache.Reply, error) {
	s.writes++
	s.elements[c.Key] = cache.Element{Key: c.Key, Value: c.Value, Attr: s.Attributes(), Stamp: cache.Stamp{Time: s.writes, Node: 1}}
	return cache.Reply{}, nil
}

// An origin is a client that forwards commands to its own host, which is the primary of a single-host cluster.
type origin struct {
	forward.Client
	t        *testing.T
	order    *replication.Replicator
	store    *mapStore // the ordered region
	runner   command.Runner
	out      wire.Writer
	watched  keyspace.Watchlist
	sender   *forward.Sender
	target   forward.Target
	requests int
	returned int
	closing  bool
	long     []string // the replies passed to SendLongReply
}

func (*origin) Conn() forward.Conn                       { return nil }
func (o *origin) String() string                         { return "test" }
func (o *origin) Restrictions() (*acl.User, acl.Renames) { return new(acl.User), nil }

func (o *origin) Track(*command.Command, [][]byte) {}
func (o *origin) Watch() (context.Context, func()) { return context.Background(), func() {} }
func (o *origin) Returned(forward.Unit)            { o.returned++ }
func (o *origin) NotePublished(cache.NodeID)       {}
func (o *origin) AwaitPublished()                  {}
func (o *origin) Record(*command.Sample)           {}
func (o *origin) RecordErrors(command.ErrorCount)  {}
func (o *origin) RecordAction(keyspace.Action)     {}
func (o *origin) Muted() bool                      { return false }
func (o *origin) SendReplies()                     {}
func (o *origin) Closing() bool                    { return o.closing }
func (o *origin) CloseInDoubt(error)               { o.closing = true }

func (o *origin) SendLongReply(reply string) { o.long = append(o.long, reply) }

type quietHost struct{ command.Host }

func (quietHost) Failed(error) {}

func (o *origin) newKeyspace(mapping string) *keyspace.Keyspace {
	m, err := keyspace.ParseMap(mapping)
	if err != nil {
		o.t.Fatal(err)
	}
	open := func(name string) (keyspace.Backend, error) {
		if name == o.store.mode {
			return keyspace.Backend{Store: o.store}, nil
		}
		return keyspace.Backend{Store: &mapStore{mode: name}}, nil
	}
	space, err := keyspace.New(keyspace.Config{Map: m, Open: open, Replicator: o.order})
	if err != nil {
		o.t.Fatal(err)
	}
	return space
}

func withOrigin(t *testing.T, f func(o *origin)) {
	synctest.Test(t, func(t *testing.T) {
		log := slog.New(slog.DiscardHandler)
		o := &origin{t: t, store: &mapStore{mode: "ordered", elements: map[string]cache.Element{}}}
		o.order = replicationtest.New()
		space := o.newKeyspace("0=ordered,1=local,local:*=local")
		o.runner = command.Runner{Session: space.NewSession(t.Context(), 1, o), Table: command.NewTable(nil), Host: quietHost{}}
		o.sender, o.target = forward.NewSender(o, &o.runner, &o.out), NewTarget(o.order)
		executor := forward.ExecutorConfig{Catalog: func() *acl.Catalog { return acl.NewCatalog(command.NewTable(nil)) },
			Table: o.runner.Table, AnswerLimit: func() int { return 1 << 20 }, Logger: log}
		handle := NewHandler(executor, Config{Keyspace: space})
		o.order.Executor.Handle(replication.RESP, func(r *replication.Request) {
			o.requests++
			handle(r)
		})
		o.order.Views.SetLoaded(true)
		go o.order.Run(t.Context())
		f(o)
	})
}

func (o *origin) parse(requests string) (parsed []command.Request) {
	for request := range strings.SplitSeq(requests, ";") {
		args := bytes.Fields([]byte(request))
		parsed = append(parsed, command.Request{Command: o.runner.Table.LookupValid(args), Args: args})
	}
	return parsed
}

func (o *origin) add(requests string) {
	for _, q := range o.parse(requests) {
		o.sender.Add(o.target, q.Command, q.Args)
	}
}

// expect sends the pending commands, and compares the lines of their replies.
func (o *origin) expect(want string) {
	o.t.Helper()
	o.sender.Flush()
	if got := strings.Join(strings.Fields(string(o.out.B)), " "); got != want {
		o.t.Errorf("replies = %q, want %q", got, want)
	}
	o.out.Truncate(0)
}

func TestPlaces(t *testing.T) {
	withOrigin(t, func(o *origin) {
		for requests, want := range map[string]Place{
			"GET k":                Anywhere,
			"SET local:k v":        Anywhere,
			"SELECT 1; SET k v":    Anywhere,
			"SET k v":              OnPrimary,
			"EVAL script 0":        OnPrimary,
			"GET k; SET k v":       OnPrimary,
			"MSET k v local:k v":   Bound,
			"GET local:k; SET k v": Bound,
		} {
			ks, queued := o.runner.Session, o.parse(requests)
			if got, _ := PlaceOfTransaction(ks, &o.watched, queued); got != want {
				o.t.Errorf("a transaction of %s has place %d, want %d", requests, got, want)
			}
			if got, _ := PlaceOf(ks, queued[0].Command, queued[0].Args); len(queued) == 1 && got != want {
				o.t.Errorf("%s has place %d, want %d", requests, got, want)
			}
		}
	})
}

func TestPipelineIsOneRequest(t *testing.T) {
	withOrigin(t, func(o *origin) {
		o.add("INCR n; GET n")
		o.sender.AddTransaction(o.target, &o.watched, o.parse("INCR n; INCR n"))
		o.expect(":1 $1 1 *2 :2 :3")
		if o.requests != 1 {
			o.t.Errorf("the pipeline took %d requests, want 1", o.requests)
		}
	})
}

// A long reply is not copied into the client's buffer, for which the host may have no memory.
func TestLongReplyIsNotCopied(t *testing.T) {
	withOrigin(t, func(o *origin) {
		value := strings.Repeat("v", wire.MaxKeptBuffer)
		o.add("SET k " + value + "; GET k")
		o.sender.Flush()
		if len(o.long) != 1 || !strings.HasSuffix(o.long[0], value+"\r\n") || cap(o.out.B) >= len(value) {
			o.t.Errorf("got %d long replies and a buffer of %d bytes, want the value as a long reply and a small buffer", len(o.long), cap(o.out.B))
		}
	})
}

func TestPrimaryChecksWatchedKeys(t *testing.T) {
	withOrigin(t, func(o *origin) {
		if err := o.watched.Add(o.runner.Session, [][]byte{[]byte("n")}); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"*1 :1", "*-1"} {
			o.sender.AddTransaction(o.target, &o.watched, o.parse("INCR n"))
			o.expect(want)
		}
	})
}

func TestRequestIsRepeatedUntilItsRegionIsLoaded(t *testing.T) {
	withOrigin(t, func(o *origin) {
		o.store.loadedAt = time.Now().Add(time.Second)
		o.add("PING; INCR n")
		o.expect("+PONG :1")
		if !o.store.Loaded(0) {
			o.t.Error("INCR ran before its region was loaded")
		}
	})
}

func TestAnotherMapOfDatabasesReturnsTheUnit(t *testing.T) {
	withOrigin(t, func(o *origin) {
		o.runner.Session = o.newKeyspace("0=ordered").NewSession(o.t.Context(), 2, o)
		o.add("INCR n")
		o.expect("")
		if o.returned != 1 || o.store.writes != 0 {
			o.t.Errorf("%d units returned, %d writes; want 1, 0", o.returned, o.store.writes)
		}
	})
}

func TestUnknownOutcomeClosesTheConnection(t *testing.T) {
	withOrigin(t, func(o *origin) {
		o.add("INCR n; INCR n")
		o.sender.Answer(nil, cache.ErrInDoubt)
		o.expect("")
		if !o.closing {
			o.t.Error("the connection stayed open after an unknown outcome")
		}
	})
}
