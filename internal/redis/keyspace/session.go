// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/store"
)

// A Session is one client's access to a Keyspace. It is not safe for concurrent use.
//
// It is a struct and not an interface, because a callback that is passed through an interface is
// allocated on the heap.
type Session struct {
	// Hits and Misses count reads of keys. The owner of the session collects and resets them.
	Hits, Misses int64
	// Writing is true while the current command is a write, so that regions do not count its
	// lookups as reads.
	Writing bool
	// AllowOOM is true if Redis would run the current command even when memory is full. See
	// cache.Command.AllowOOM.
	AllowOOM    bool
	Stopwatch   Stopwatch
	WritePermit WritePermit
	// Origin is set while the session runs commands forwarded by another host. It is the Caller of
	// the client's session on that host. Otherwise it is 0.
	Origin uint64
	// OriginHost describes the host that forwarded the commands. It is nil for a local client.
	OriginHost *OriginHost
	// Preempt is how long a script may run before it is cancelled with ErrPreempted. 0 means no
	// limit.
	Preempt time.Duration
	// RetriesMisses is true if the owner of the session handles a request that needs a key that is
	// not in memory (see Miss), by repeating it after a fetch or relaying it to the primary.
	RetriesMisses bool
	// SelectsVacant makes Select leave a vacant database unopened; see SelectVacant.
	SelectsVacant bool
	// SharesTransactions lets Transaction.RunReadOnly try the shared command lock. The owner of the session
	// sets it unless running a command twice could be noticed, or the transaction depends on watched keys.
	SharesTransactions bool
	// PuttingBack is a flag of forwarded requests. During an upgrade, a host of e2c1e59c sets it to return
	// popped items to their keys. The memory limit does not refuse these writes, which would lose the items.
	PuttingBack bool
	// HungUp, if set, reports whether the session's client has disconnected. It is called on any
	// goroutine, just before a blocked read takes an item, and must not block.
	HungUp func() bool
	// OnAction, if set, is called when a flush or SWAPDB of this session has changed keys.
	OnAction func(Action)

	space    *Keyspace
	ctx      context.Context
	client   fmt.Stringer // the client's address, for the log
	caller   uint64       // attached to each write; unique among the node's sessions
	selected Selection

	loop    Loop // the event loop that runs the session; nil if the goroutine may block
	shared  bool // the session holds the command lock in shared mode
	locked  bool // the session holds the command lock exclusively
	inGroup bool // the session's caller holds the command lock exclusively; see InGroup
	atomic  bool // a transaction or script is running
	// sharedRun is true while that transaction holds the command lock in shared mode; shared is then false.
	sharedRun bool
	// now is the time in ms on the node's clock. It is read when the command lock is taken, so that
	// a pipeline reads the clock once.
	now    int64
	frozen int // nesting depth of Lock calls; the time does not advance while positive
	// loaded is a database whose regions are all known to be loaded. It is reset for each batch and
	// before each wait.
	loaded *Database

	// State of the current request.
	writeBuffer *writeBuffer // buffer of the running transaction; nil in a Tx and during the commit
	repeatable  bool         // the running transaction can be restarted
	// the error that makes the transaction discard its writes; see Transaction.Refuse
	refusal    error
	committing bool // the write buffer is being committed
	// the version that the next write requires; on a mismatch, the write returns errRestart
	guard        *writeCondition
	script       *Script // the running script, or nil
	cancellation error   // why the script was stopped and must restart; see Transaction.Cancel
	// atTransactionEnd holds the arguments of Script.UseVariables in the running transaction.
	atTransactionEnd []func(keep bool)
	attempt          attemptState
	reservation      memoryReservation
	series           editSeries   // state of the running RunSeries call
	prepared         preparedCopy // the copy that PrepareCopy built in advance
	waiter           *Waiter      // registered by Block, and not yet taken
	// fetched holds values read from tiers and peers. An entry is deleted when its key is written.
	fetched       map[Key]readResult
	fetchedBytes  int  // total size of the values in fetched
	wroteViaStore bool // the request has written through the Store, so it cannot be repeated
	miss          Miss // why the request must run again; see TakeMiss
	// the error of a failed read, which replaces the reply; see TakeReadError
	readErr error

	writes writeTracker
	fetch  *Fetch // for the current batch; nil until a key has to be fetched

	// Reused, so that frequent commands do not allocate.
	lastTTL ttlCache
	readSet store.ReadSet
	warm    []string
	digits  [20]byte
	noted   []byte // buffer for Session.note
}

// OriginHost describes the host that a forwarded command's client is connected to.
type OriginHost struct {
	Ahead     int64 // how many ms the TTL clock is ahead of that host's clock
	LacksRoom bool  // that host is out of memory; see replication.Replicator.LacksMemory
	// LacksReplicas is true if the origin's min-replicas-to-write is not met. The origin cannot
	// enforce that itself for a script.
	LacksReplicas bool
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

// Context returns a context that is cancelled when the session ends.
func (s *Session) Context() context.Context { return s.ctx }

// Client returns the address of the client.
func (s *Session) Client() string { return s.client.String() }

// A Selection is the outcome of a client's last SELECT.
type Selection struct {
	db  *Database // never nil: a refused SELECT leaves the previous database here
	err error     // why the last SELECT was refused
}

// Database returns the selected database.
func (s Selection) Database() *Database { return s.db }

// Database returns the selected database.
func (s *Session) Database() *Database { return s.selected.db }

// DatabaseNumber returns the number of the selected database.
func (s *Session) DatabaseNumber() int { return s.selected.db.Index }

// SelectErr returns an error from a refused Select until another Select succeeds. No command may
// touch data meanwhile. Some client libraries ignore a refused SELECT, so the application would
// keep using the previous database, where flushing its cache could delete, say, its login sessions.
func (s *Session) SelectErr() error { return s.selected.err }

// Selection returns the current selection, for Restore.
func (s *Session) Selection() Selection { return s.selected }

// Restore returns to an earlier selection.
func (s *Session) Restore(earlier Selection) { s.selected = earlier }

// Reset selects database 0.
func (s *Session) Reset() { s.selected = Selection{db: s.space.Database(0)} }

// ErrDatabase is returned for a database number that is not mapped to a region.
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
	selected := s.SelectsVacant && s.SelectVacant(number)
	if selected || s.TrySelect(number) {
		return nil
	}
	// Do not block later commands (see SelectErr) for a negative number. Redis rejects it too, so
	// no application can assume that it was selected.
	if number >= 0 {
		s.refuseSelection(number)
	}
	return ErrDatabase
}

// refuseSelection makes SelectErr report that a database could not be selected.
func (s *Session) refuseSelection(number int64) {
	s.selected.err = wire.Error(fmt.Sprintf("ERR database %d, which was selected last, is mapped to no region: "+
		"nothing is read or written before SELECT succeeds (lateral: see RespMap in docs/jcs/modes.md)", number))
	first := s.space.unmapped.add(number)
	if first {
		s.space.config.Logger.Warn("RESP database is mapped to no region", "database", number, "client", s.Client())
	}
}

// KeyIn resolves a key in a database that need not be the selected one.
func (s *Session) KeyIn(number int64, arg []byte) (Key, error) {
	d := s.space.Database(number)
	if d == nil {
		return Key{}, ErrDatabase
	}
	key := borrow.String(arg)
	return s.space.RegionOf(d, key).key(key), nil
}

// BeginBatch must be called before running a batch of requests that arrived together.
func (s *Session) BeginBatch() { s.loaded = nil }

// KnownLoaded reports whether CheckLoaded has succeeded for the selected database since the current
// batch began and since the session last waited. It lets a pipeline make that check only once.
func (s *Session) KnownLoaded() bool { return s.loaded == s.selected.db }

// CheckLoaded reports whether all regions of the selected database can serve clients, and remembers
// a positive result for KnownLoaded.
func (s *Session) CheckLoaded() bool {
	if !s.selected.db.Regions.Loaded() {
		return false
	}
	s.loaded = s.selected.db
	return true
}

// unmappedDatabases holds the unmapped database numbers that clients have tried to select, so that
// each is logged once.
type unmappedDatabases struct {
	mu   sync.Mutex
	seen map[int64]bool
}

// maxUnmapped limits how many unmapped database numbers are remembered and logged.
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

// CheckMemory returns an error if a command that needs memory must be refused, because this host or
// the client's host has none left.
func (s *Session) CheckMemory() error {
	if s.PuttingBack {
		return nil
	}
	if s.attempt.active {
		return s.Attempt().checkMemory()
	}
	if s.OriginHost != nil && s.OriginHost.LacksRoom {
		return cache.ErrMemory
	}
	return s.selected.db.Base.CheckMemory()
}
