// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"

	"lateral/internal/base/cache"
	"lateral/internal/redis/wire"
)

// A Tx is a transaction on one exact region (a region replicated by Raft). The region's leader runs
// forwarded commands in it.
type Tx interface {
	Now() int64
	Ahead() int64 // how many ms Now is ahead of the host's clock
	Len() int
	Get(key string) (cache.Element, bool)
	Scan(from uint64, n int) (keys []string, next uint64)
	Do(cache.Command) (cache.Reply, error)
	// Abort rolls back the writes of the current command or transaction, and fails it with why.
	Abort(why error) error
	// Fence returns a fencing token: a number that increases with every write to the region.
	Fence(written cache.Stamp) int64
}

// A TxSession is a Session that runs forwarded commands on the Raft leader of one exact region, in
// a Tx. It has its own Keyspace, which maps keys the same way as the host that forwarded the
// command. Using a key of any other region aborts the Tx.
type TxSession struct {
	*Session
	own, foreign *Database
}

// NewTxSession returns a session for transactions of a region.
func NewTxSession(r *Region) *TxSession {
	k := newKeyspace(Config{})
	s := &Session{space: k, ctx: context.Background(), client: forwardedClient{}}
	newBase := func(foreign bool) *Region {
		return &Region{Store: txStore{r.Store, s, foreign}, defaults: r.defaults, keptDefault: r.keptDefault}
	}
	own, foreign := newBase(false), newBase(true)
	t := &TxSession{
		Session: s,
		own:     &Database{Base: own, Regions: Regions{own}},
		// A listing such as KEYS uses Regions, so that in another database it still shows the keys
		// that a prefix maps to this region.
		foreign: &Database{Base: foreign, Regions: Regions{own}},
	}
	k.fallback = t.foreign
	k.open.Store(&catalog{regions: Regions{own, foreign}, databases: map[int]*Database{}})
	t.ResetMapping(false)
	return t
}

type forwardedClient struct{}

func (forwardedClient) String() string { return "forwarded" }

// ResetMapping forgets all prefixes and database numbers. The argument says whether the client's
// selected database is mapped to the session's region.
func (t *TxSession) ResetMapping(selected bool) {
	t.space.prefixes = t.space.prefixes[:0]
	clear(t.space.Databases()) // Changing the map is safe, because no other session uses this Keyspace.
	t.selected = Selection{db: t.database(selected)}
}

// MapPrefix adds a key prefix to the mapping. Longer prefixes must be added first. If own is false,
// the prefix belongs to another region, and using its keys aborts the Tx.
func (t *TxSession) MapPrefix(text string, own bool) {
	t.space.prefixes = append(t.space.prefixes, Prefix{text, t.database(own).Base})
}

// MapDatabase adds a database number under which a script can select the session's region. The
// scripts of some lock libraries begin with SELECT.
func (t *TxSession) MapDatabase(index int) { t.space.Databases()[index] = t.own }

func (t *TxSession) database(own bool) *Database {
	if own {
		return t.own
	}
	return t.foreign
}

// Begin prepares the session to run a command in tx, or a transaction if multi is true.
func (t *TxSession) Begin(tx Tx, multi bool) {
	t.tx = tx
	t.now = tx.Now()
	t.atomic = multi
	t.waiter, t.refusal = nil, nil
	t.Hits, t.Misses = 0, 0
}

// Refusal returns the first error that Transaction.Refuse has recorded since Begin, or nil.
func (t *TxSession) Refusal() error { return t.refusal }

// End releases the Tx.
func (t *TxSession) End() { t.tx = nil }

// CheckMemory returns an error if a command that needs memory must be refused, because this host or
// the client's host has none left.
func (s *Session) CheckMemory() error {
	if s.attempt.active {
		return s.Attempt().checkMemory()
	}
	if s.OriginHost != nil && s.OriginHost.LacksRoom {
		return cache.ErrMemory
	}
	return s.selected.db.Base.CheckMemory()
}

// AllowMoves sets whether the following writes belong to a command that shrinks or moves data. A Tx
// must accept such writes even when it is full.
func (s *Session) AllowMoves(allow bool) {
	if limited, ok := s.tx.(interface{ AllowMoves(bool) }); ok {
		limited.AllowMoves(allow)
	}
}

// Fence returns the fencing token of the lock stored at key. held is false unless the key's value
// equals owner.
func (s *Session) Fence(key []byte, owner string) (token int64, held bool, err error) {
	if s.tx == nil {
		return 0, false, wire.Error("ERR only regions with Mode=exact have fencing tokens")
	}
	v := s.Get(key)
	if !v.found || !v.isString() || textOf(v.element.Value) != owner {
		return 0, false, nil
	}
	return s.tx.Fence(v.element.Stamp), true, nil
}

// txStore adapts a session's current Tx to the Store interface. If foreign is true, it represents
// all other regions, and any access to keys aborts the Tx.
type txStore struct {
	Store   // for the settings and the acknowledgements of the region
	session *Session
	foreign bool
}

func (s txStore) tx() Tx {
	if s.foreign {
		s.session.tx.Abort(ErrCrossRegion)
	}
	return s.session.tx
}

func (s txStore) Now() int64                                    { return s.session.tx.Now() }
func (s txStore) Freeze() int64                                 { return s.Now() }
func (s txStore) Thaw()                                         {}
func (s txStore) Ahead() int64                                  { return s.session.tx.Ahead() }
func (s txStore) Loaded(int64) bool                             { return true }
func (s txStore) Len() int                                      { return s.tx().Len() }
func (s txStore) Get(_ int64, key string) (cache.Element, bool) { return s.tx().Get(key) }
func (s txStore) Scan(from uint64, n int) ([]string, uint64)    { return s.tx().Scan(from, n) }

func (s txStore) Sample(from uint64, n int) []string {
	keys, _ := s.Scan(from, n)
	return keys
}

func (s txStore) Do(_ context.Context, c cache.Command) (cache.Reply, error) { return s.tx().Do(c) }

func (s txStore) Put(_ context.Context, whole string, keyLen int, attr *cache.Attributes, _ uint64, _ bool) error {
	_, err := s.tx().Do(cache.Command{Op: cache.Put, Key: whole[:keyLen], Value: cache.Value{Bytes: whole[keyLen:]}, Attr: attr})
	return err
}
