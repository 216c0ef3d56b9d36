// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"log/slog"
	"time"

	"lateral/cache"
	"lateral/internal/exact"
	"lateral/secret"
)

// A Region is what this package needs of a region. Its methods may be called concurrently.
type Region interface {
	Name() string
	Mode() string                  // local, invalidate, replicate
	Attributes() *cache.Attributes // of elements put without their own
	Acks() bool                    // writes are to be acknowledged by peers: Await
	Asks() bool                    // a miss in memory may be found elsewhere: Do
	Waits() bool                   // a write returns only when peers have received it (Strict)
	Now() int64                    // ms since 1970, on the clock that lifetimes are judged by
	Len() int
	// Gone counts elements that were removed because they expired and because the region was
	// full.
	Gone() (expired, evicted uint64)

	// Loaded reports whether the region may answer clients, at a time that Now has returned
	// recently. That may change at any time, in both directions.
	Loaded(now int64) bool
	// AwaitLoaded waits for that, for a bounded time or until ctx ends. The error is
	// cache.ErrLoading with the reason.
	AwaitLoaded(ctx context.Context) error

	// Get looks in memory, at a time that Now has returned recently. The key may be changed
	// when it returns.
	Get(now int64, key string) (cache.Element, bool)
	// Removals grows when the key is removed, here or by a peer, also if it is not
	// in memory. A removal of another key may count, too.
	Removals(key string) uint64
	// Warm prefetches what Get and Do need for some keys.
	Warm(keys []string)
	// Do carries out a command; a Get may also read from disks, remote tiers and peers. It
	// does not wait for acknowledgements.
	Do(ctx context.Context, c cache.Command) (cache.Reply, error)
	// Put stores a value under a key; whole is the key followed by the value. It does not wait
	// for acknowledgements. caller is reported to watchers; more is as in cache.Command.
	Put(ctx context.Context, whole string, keyLen int, attr *cache.Attributes, caller uint64, more bool) error
	// Tell sends peers the writes that were held back by more.
	Tell()
	// Scan returns about n keys in hash order, from a position in it on, and the next
	// position, 0 at the end. Sample returns some keys in memory, from any position on.
	Scan(from uint64, n int) (keys []string, next uint64)
	Sample(from uint64, n int) (keys []string)
	Watch(room int) (cache.Watcher, error)

	// AwaitSince waits until the writes since a time of Now are acknowledged by as many peers as
	// the region's settings demand; the error is cache.ErrNotReplicated.
	AwaitSince(ctx context.Context, began int64) error
	// Acked waits until all earlier writes are acknowledged by want peers, or ctx ends, and
	// returns how many have acknowledged them.
	Acked(ctx context.Context, want int) int
}

// A Mesh carries messages to the clients of other nodes, at most once each.
type Mesh interface {
	// Publish sends a message to every linked node and returns how many there are.
	Publish(channel, message string) int
	// Hear calls f, which must not block, with each message of another node.
	Hear(f func(channel, message string)) (stop func())
	// Ask returns what the other nodes answer before ctx ends. Answer registers f, which must
	// not block, to answer such questions.
	Ask(ctx context.Context, question string) (answers []string)
	Answer(f func(question string) string)
}

// Config configures a Front. Zero numbers take the defaults.
type Config struct {
	Open func(region string) (Region, error)
	Mesh Mesh // nil: messages stay on this node
	Map  Map
	// Exact returns the replicated state of a region whose Mode is exact.
	Exact func(region string) *exact.Region
	// Memory returns the memory of a result of Open. Both it and its result may be nil.
	Memory func(Region) *Memory

	// OnDemand names the regions of further databases, which are opened when first used. Exists
	// reports whether the node has such a region already, because a peer uses it.
	OnDemand map[int]string
	Exists   func(region string) bool

	Door    *secret.Door // checks passwords; nil: no authentication
	Service string       // for INFO
	Version string
	Node    string // id, for INFO and HELLO

	// Notify has the classes of keyspace notifications at the start (Redis:
	// notify-keyspace-events). Notified is called with the classes that CONFIG SET chooses, to
	// store them; it may be nil.
	Notify   string
	Notified func(classes string)

	MaxClients  int           // 10,000 (Redis: maxclients)
	IdleTimeout time.Duration // 0: none (Redis: timeout)
	SendTimeout time.Duration // 60 s: how long a client may leave pending output unread
	OutputLimit int           // 256 MiB: answers pending for a client, which may send all its requests before it reads (Redis: client-output-buffer-limit normal)
	PushLimit   int           // 8 MiB: messages pending for a subscriber (Redis: client-output-buffer-limit pubsub)
	AnswerLimit int           // 256 MiB: an answer made of many values
	ScriptTime  time.Duration // 5 s: after which a script is ended (Redis: busy-reply-threshold, after which it refuses other clients)
	TrackedKeys int           // 1,000,000 keys in client caches (Redis: tracking-table-max-keys)

	// StopGrace is how long connected clients are still served when no new ones are accepted; 0: not at all.
	StopGrace time.Duration

	Logger *slog.Logger
}

// Defaults. Except for times and the size of answers they are those of Redis.
const (
	defaultMaxClients  = 10_000
	defaultSendTimeout = time.Minute
	defaultOutputLimit = 256 << 20
	defaultPushLimit   = 8 << 20
	defaultAnswerLimit = 256 << 20
	defaultTrackedKeys = 1_000_000
	defaultScriptTime  = 5 * time.Second
)
