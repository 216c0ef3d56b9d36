// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"context"

	"lateral/cache"
	"lateral/internal/redis/wire"
)

// A Tx is a private view of one region, in which the commands run that another member has forwarded.
type Tx interface {
	Now() int64
	Ahead() int64 // see Region.Ahead
	Len() int
	Get(key string) (cache.Element, bool)
	Scan(from uint64, n int) (keys []string, next uint64)
	Do(cache.Command) (cache.Reply, error)
	// Abort takes back what the current command or transaction has written, and fails it.
	Abort(why error) error
	// Fence returns a number that grows with every write of the region.
	Fence(written cache.Stamp) int64
}

// A TxSession is a Session with a Tx as its only region. It has a Keyspace of its own, which maps keys as
// that of the forwarding member does. A key of any other region aborts the Tx.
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
		foreign: &Database{Base: foreign, Regions: Regions{own}}, // a listing there has the keys with a prefix
	}
	k.fallback = t.foreign
	k.open.Store(&catalog{regions: Regions{own, foreign}, databases: map[int]*Database{}})
	t.ResetMapping(false)
	return t
}

type forwardedClient struct{}

func (forwardedClient) String() string { return "forwarded" }

// ResetMapping drops all mappings, and says whether the region is the database that is selected.
func (t *TxSession) ResetMapping(selected bool) {
	t.space.prefixes = t.space.prefixes[:0]
	clear(t.space.Databases()) // this catalog is not shared
	t.selected = Selection{db: t.database(selected)}
}

// MapPrefix adds a prefix, after all longer ones. own says whether it is mapped to the region.
func (t *TxSession) MapPrefix(text string, own bool) {
	t.space.prefixes = append(t.space.prefixes, Prefix{text, t.database(own).Base})
}

// MapDatabase adds a number under which a script can select the region. Scripts of lock libraries
// begin with SELECT.
func (t *TxSession) MapDatabase(index int) { t.space.Databases()[index] = t.own }

func (t *TxSession) database(own bool) *Database {
	if own {
		return t.own
	}
	return t.foreign
}

// Begin prepares for a command or, with multi, a transaction.
func (t *TxSession) Begin(tx Tx, multi bool) {
	t.tx = tx
	t.now = tx.Now()
	t.atomic = multi
	t.waiter, t.refusal = nil, nil
	t.Hits, t.Misses = 0, 0
}

// Refusal returns the first that Transaction.Refuse has recorded since Begin, or nil.
func (t *TxSession) Refusal() error { return t.refusal }

// End releases the Tx.
func (t *TxSession) End() { t.tx = nil }

// CheckMemory returns the error for a command that needs memory, if the node has none left.
func (s *Session) CheckMemory() error {
	if s.OriginHost != nil && s.OriginHost.LacksRoom {
		return cache.ErrMemory
	}
	return s.selected.db.Base.CheckMemory()
}

// AllowMoves says whether the following writes belong to a command that shrinks or moves data, which
// a full Tx still has to take.
func (s *Session) AllowMoves(allow bool) {
	if limited, ok := s.tx.(interface{ AllowMoves(bool) }); ok {
		limited.AllowMoves(allow)
	}
}

// Fence returns the fencing token of a key if that holds the given string.
func (s *Session) Fence(key []byte, holder string) (token int64, held bool, err error) {
	if s.tx == nil {
		return 0, false, wire.Error("ERR only regions with Mode=exact have fencing tokens")
	}
	v := s.Get(key)
	if !v.found || !v.isString() || textOf(v.element.Value) != holder {
		return 0, false, nil
	}
	return s.tx.Fence(v.element.Stamp), true, nil
}

// txStore is the current Tx of a session as a Store. With foreign it stands for all other regions.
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
