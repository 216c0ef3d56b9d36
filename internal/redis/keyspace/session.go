// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/db/replication"
	"lateral/internal/redis/wire"
)

// A Session is one client's access to a Keyspace. It is not safe for concurrent use.
//
// It is a struct and not an interface, because a callback that is passed through an interface is
// allocated on the heap.
type Session struct {
	// Hits and Misses count reads of keys. The owner of the session collects and resets them.
	Hits, Misses int64
	// Writing says that the current command writes, so that the regions do not count its lookups as reads.
	Writing bool
	// AllowOOM says that Redis would run the current command with its memory full. See cache.Command.AllowOOM.
	AllowOOM bool
	// Waited adds up the time for which the session has waited for others. Its owner resets it.
	Waited      time.Duration
	WritePermit WritePermit
	// Origin is the Caller of the session on another member whose commands this one runs, or 0.
	Origin uint64
	// OriginHost describes that member. It is nil for a client of this one.
	OriginHost *OriginHost
	// Preempt is after how long a script is cancelled with ErrPreempted; 0 is never.
	Preempt time.Duration
	// Repeated says that the owner repeats or relays a request that has Missed.
	Repeated bool

	space    *Keyspace
	ctx      context.Context
	client   fmt.Stringer // its address, for the log
	caller   uint64       // in each write; unique among the sessions of the node
	selected Selection
	tx       Tx // nil except in a TxSession

	loop    Loop      // the event loop that runs the session; nil: the goroutine may block
	shared  bool      // it holds the gate, shared
	locked  bool      // it holds the gate exclusively
	inGroup bool      // its caller holds the gate exclusively; see InGroup
	atomic  bool      // a transaction or script runs, and no other session of the Keyspace touches data
	now     int64     // ms of the node's clock; read when the gate is taken, so that a pipeline reads the clock once
	frozen  int       // the depth of calls of Lock; now stands still meanwhile
	loaded  *Database // a database with all regions loaded; reset for each batch and each wait

	// Of the current request.
	writeBuffer   *writeBuffer    // of the transaction that runs; nil in a Tx, and during the commit
	repeatable    bool            // that transaction can start again
	refusal       error           // see Transaction.Refuse
	committing    bool            // the writes are those of a draft
	guard         *writeCondition // of the next write, which fails with errRestart
	script        *Script         // that is running
	cancellation  error           // see Transaction.Cancel
	reservation   memoryReservation
	series        editSeries         // see RunSeries
	prepared      preparedCopy       // see PrepareCopy
	waiter        *Waiter            // registered by Block, and not yet taken
	fetched       map[Key]readResult // from tiers and peers; an entry goes when its key is written
	fetchedBytes  int                // of the values in fetched
	wroteViaStore bool               // it has written beside a tier, and so cannot run again
	miss          Miss               // see TakeMiss
	readErr       error              // see TakeReadError

	writes writeTracker
	fetch  *Fetch // of the current batch; nil until that misses a key

	// Reused, so that frequent commands do not allocate.
	lastTTL ttlCache
	warm    []string
	digits  [20]byte
	noted   []byte // see note
}

// OriginHost is what forwarded commands need to know of the host of their client.
type OriginHost struct {
	Ahead         int64 // see Region.Ahead
	LacksRoom     bool  // see replication.Replicator.LacksRoom
	LacksReplicas bool  // by its own minimum, which it cannot apply to a script
}

// NewSession returns a session that has database 0 selected. ctx cancels its waits. id must be
// unique among the sessions of the Keyspace.
func (k *Keyspace) NewSession(ctx context.Context, id uint64, client fmt.Stringer) *Session {
	s := &Session{space: k, ctx: ctx, client: client, caller: k.nonce<<nonceShift | id}
	if k.config.Replicator != nil {
		s.ctx, s.WritePermit.replicator = replication.WithEntered(ctx), k.config.Replicator
	}
	s.Reset()
	return s
}

// Keyspace returns the Keyspace of the session.
func (s *Session) Keyspace() *Keyspace { return s.space }

// Context returns the context that ends with the session.
func (s *Session) Context() context.Context { return s.ctx }

// Client returns the address of the client.
func (s *Session) Client() string { return s.client.String() }

// A Selection is the outcome of a client's last SELECT.
type Selection struct {
	db  *Database // never nil: after a refusal it is the one that was selected before
	err error     // why the last SELECT was refused
}

// Database returns the selected database.
func (s *Session) Database() *Database { return s.selected.db }

// SelectErr returns an error after a refused Select, until another succeeds. No command may touch
// data meanwhile: some libraries ignore the refusal, and the application would go on in the
// previous database, where clearing a cache would delete the sessions.
func (s *Session) SelectErr() error { return s.selected.err }

// Selection returns the current selection, for Restore.
func (s *Session) Selection() Selection { return s.selected }

// Restore returns to an earlier selection.
func (s *Session) Restore(earlier Selection) { s.selected = earlier }

// Reset selects database 0.
func (s *Session) Reset() { s.selected = Selection{db: s.space.Database(0)} }

// ErrDatabase refuses the number of a database that is mapped to no region.
const ErrDatabase = wire.Error("ERR DB index is out of range")

// TrySelect selects a database if there is one with that number, and changes nothing otherwise.
func (s *Session) TrySelect(number int64) bool {
	d := s.space.Database(number)
	if d == nil {
		return false
	}
	s.selected = Selection{db: d}
	return true
}

// Select selects a database. See SelectErr for the consequence of an error.
func (s *Session) Select(number int64) error {
	if s.TrySelect(number) {
		return nil
	}
	if number < 0 { // Redis has no such database either, so no application expects to be in it
		return ErrDatabase
	}
	s.selected.err = wire.Error(fmt.Sprintf("ERR database %d, which was selected last, is mapped to no region: "+
		"nothing is read or written before SELECT succeeds (lateral: see RespMap in docs/jcs/modes.md)", number))
	first := s.space.unmapped.add(number)
	if first {
		s.space.config.Logger.Warn("RESP database is mapped to no region", "database", number, "client", s.Client())
	}
	return ErrDatabase
}

// ErrCrossRegion refuses what would need a forwarded region and another one at once.
var ErrCrossRegion = errors.New("a command, transaction or script that uses an exact region " +
	"must have all its keys in that region, and a script must name one in KEYS")

// KeyIn resolves a key in a database that need not be the selected one.
func (s *Session) KeyIn(number int64, arg []byte) (Key, error) {
	d := s.space.Database(number)
	if d == nil || s.tx != nil { // a Tx has no second database
		return Key{}, ErrDatabase
	}
	key := borrow.String(arg)
	r := s.space.RegionOf(d, key)
	if r.Forwarded {
		return Key{}, ErrCrossRegion
	}
	return r.key(key), nil
}

// BeginBatch is called before the requests that have arrived together.
func (s *Session) BeginBatch() { s.loaded = nil }

// KnownLoaded reports whether CheckLoaded has succeeded for the selected database since the batch
// began or the session waited. So a pipeline pays for one check.
func (s *Session) KnownLoaded() bool { return s.loaded == s.selected.db }

// CheckLoaded reports whether all regions of the selected database may answer.
func (s *Session) CheckLoaded() bool {
	if !s.selected.db.Regions.Loaded() {
		return false
	}
	s.loaded = s.selected.db
	return true
}

// unmappedDatabases has the numbers that clients have selected in vain, so that each is logged once.
type unmappedDatabases struct {
	mu   sync.Mutex
	seen map[int64]bool
}

// maxUnmapped limits how many are remembered and logged.
const maxUnmapped = 64

func (u *unmappedDatabases) add(number int64) (added bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.seen[number] || len(u.seen) >= maxUnmapped {
		return false
	}
	if u.seen == nil {
		u.seen = map[int64]bool{}
	}
	u.seen[number] = true
	return true
}
