// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/db/cmdlock"
	"lateral/internal/db/replication"
)

// Config configures a Keyspace. Map and Open are required.
type Config struct {
	Map  Map
	Open func(region string) (Backend, error)

	// OnDemand maps additional database numbers to regions, which are opened on first use.
	// Exists reports
	// whether the node already has such a region because a peer uses it.
	OnDemand map[int]string
	Exists   func(region string) bool
	// ExistsVersion returns a number other than 0 that changes whenever a result of Exists does. It
	// lets OpenUsed skip its search, and may be nil.
	ExistsVersion func() int
	// Vacant reports whether an on-demand region is ordered, does not exist on this node, and cannot
	// have keys in a tier. If Vacant is nil, a database is opened as soon as it is selected.
	Vacant func(region string) bool

	// Replicator is required if any region is ordered. The Keyspace then uses the replicator's
	// command lock.
	Replicator *replication.Replicator
	// CreateOrdered creates a region that is ordered on another host, unless this node already has
	// it. It may be nil.
	CreateOrdered func(region string)
	// Atomic is called when an atomic group of writes begins (true) and ends (false) on a node
	// without a Replicator; see replication.Config.Atomic. It may be nil.
	Atomic func(open bool)

	// FetchLimit returns how many bytes one request may read from tiers and peers at present.
	FetchLimit func() int
	// UnlimitedWorkMemory returns how many bytes one command may allocate while the data has no memory
	// limit. It must not take a lock, and may be nil.
	UnlimitedWorkMemory func() int
	// OnEvents receives the changes of a region, in order; see WatchEvents.
	OnEvents func(r *Region, events []cache.Event)
	Logger   *slog.Logger
}

// A Keyspace holds the databases of a node and the state that their sessions share. Its methods may
// be called concurrently.
type Keyspace struct {
	*common
	config         Config
	prefixes       []Prefix        // longest first
	mapSum         uint64          // checksum of the database map; see MapSum
	originKeyspace *OriginKeyspace // set only if this Keyspace uses another host's map

	onDemandIndex map[string]int // Config.OnDemand, inverted
	vacant        *Region        // the stand-in for regions that do not exist yet, or nil; see vacant.go
	searchedAt    atomic.Int64   // the Config.ExistsVersion at which OpenUsed last searched

	opening sync.Mutex // held to replace open, and to start watching regions
	open    atomic.Pointer[catalog]
}

// common is the state that a node's Keyspace shares with its OriginKeyspaces.
type common struct {
	home        *Keyspace   // the Keyspace with the node's own map
	anyConfirms atomic.Bool // some open region has Confirms
	// a random number in each write's Caller value, which marks the write as made by one of these
	// sessions
	nonce uint64
	// the request to the primary that has exclusive use of the regions that are not ordered, or nil
	export atomic.Pointer[Export]

	commandLock *cmdlock.Lock // held by every command that touches data; see the package comment
	script      runningScript // the script that holds the command lock, if any

	writeBuffer    writeBuffer // used by the transaction that holds the command lock exclusively
	sharingBackoff sharingBackoff

	busyThreshold atomic.Int64 // a time.Duration
	stopping      atomic.Bool

	large    largeEdits
	waiters  waiterRegistry
	watchers regionWatchers
	events   eventNames
	unmapped unmappedDatabases
}

// A catalog lists the open databases and regions. It is immutable once published: opening a
// database publishes a new catalog.
type catalog struct {
	all Regions // every open region, indexed by Region.Number
	// the regions in this host's database map; the others were opened for forwarded requests
	regions   Regions
	databases map[int]*Database
	byName    map[string]*Region // all, by name
}

func (c *catalog) clone() *catalog {
	return &catalog{slices.Clone(c.all), slices.Clone(c.regions), maps.Clone(c.databases), maps.Clone(c.byName)}
}

// A Database is what a client selects. It is immutable.
type Database struct {
	Index   int
	Base    *Region // holds the keys that match no mapped prefix
	Regions Regions // Base first, then the regions of the prefixes
	vacant  bool    // Base is the stand-in for a region that does not exist yet
}

// Len counts the keys in memory.
func (d *Database) Len() (n int) {
	// Len first removes expired hash fields, which may empty a hash. It handles at most this many
	// hashes per region, so as not to delay other clients.
	const maxExpiredHashes = 256
	for _, r := range d.Regions {
		if r.memory != nil {
			r.memory.Table.ExpireFields(r.Now(), maxExpiredHashes)
		}
		n += r.Len()
	}
	return n
}

// Expiring returns how many of the keys in memory have a TTL.
func (d *Database) Expiring() (n int) {
	for _, r := range d.Regions {
		n += r.Expiring()
	}
	return n
}

// A Prefix routes all keys that begin with Text to a region, in every database.
type Prefix struct {
	Text   string
	Region *Region
}

// New opens the regions of the map. An error says which mapping is wrong.
func New(c Config) (*Keyspace, error) {
	k := newKeyspace(c)
	if err := k.openMap(); err != nil {
		return nil, err
	}
	k.vacant = k.newVacantRegion()
	return k, nil
}

// openMap opens the regions in the configured map and publishes the first catalog.
func (k *Keyspace) openMap() error {
	k.onDemandIndex = make(map[string]int, len(k.config.OnDemand))
	for index, name := range k.config.OnDemand {
		k.onDemandIndex[name] = index
	}
	open := &catalog{databases: map[int]*Database{}, byName: map[string]*Region{}}
	bases := map[int]*Region{}
	for _, m := range k.config.Map {
		r, err := k.openRegion(open, m.Region)
		if err != nil {
			return fmt.Errorf("database %s: %w", m.from(), err)
		}
		if m.Prefix != "" {
			k.prefixes = append(k.prefixes, Prefix{m.Prefix, r})
		} else {
			bases[m.Database] = r
		}
	}
	if bases[0] == nil {
		return errors.New("database 0, which every client starts with, is mapped to no region; add 0=REGION")
	}
	// Sort longest first, so that the first matching prefix is the most specific.
	slices.SortFunc(k.prefixes, func(a, b Prefix) int {
		return cmp.Or(cmp.Compare(len(b.Text), len(a.Text)), strings.Compare(a.Text, b.Text))
	})
	for index, base := range bases {
		open.databases[index] = k.newDatabase(index, base)
	}
	k.open.Store(open)
	return nil
}

func newKeyspace(c Config) *Keyspace {
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	k := &Keyspace{config: c}
	k.common = &common{home: k, nonce: (rand.Uint64() & callerMask) >> nonceShift}
	k.commandLock = new(cmdlock.Lock)
	k.writeBuffer.reset()
	if c.Replicator != nil {
		k.commandLock, k.events.replicator = c.Replicator.CommandLock(), c.Replicator
	}
	k.mapSum = sumOfMap(c.Map, c.OnDemand)
	k.waiters.wake = make(chan struct{}, 1)
	k.waiters.byKey = map[Key]*waiterQueue{}
	k.watchers.unstarted = make(chan *regionWatcher, len(c.Map)+len(c.OnDemand)+maxOriginKeyspaceRegions)
	return k
}

// AnyConfirms reports whether any open region has Region.Confirms.
func (k *Keyspace) AnyConfirms() bool { return k.anyConfirms.Load() }

// openRegion opens a mapped region and adds it to a catalog that is not published yet.
func (k *Keyspace) openRegion(open *catalog, name string) (r *Region, err error) {
	if k.originKeyspace != nil {
		r, err = k.originKeyspace.region(name)
	} else {
		r, err = k.openStore(open, name)
	}
	if err == nil {
		open.regions = open.regions.With(r)
	}
	return r, err
}

func (k *Keyspace) openStore(open *catalog, name string) (*Region, error) {
	if r := open.byName[name]; r != nil {
		return r, nil
	}
	backend, err := k.config.Open(name)
	if err != nil {
		return nil, err
	}
	r := newRegion(backend, len(open.all))
	if r.Confirms {
		k.anyConfirms.Store(true)
	}
	if r.Ordered && k.config.Replicator == nil {
		return nil, fmt.Errorf("region %s is ordered, and the listener has no access to its primary", name)
	}
	open.all, open.byName[name] = append(open.all, r), r
	return r, nil
}

func (k *Keyspace) newDatabase(index int, base *Region) *Database {
	d := &Database{Index: index, Base: base, Regions: Regions{base}}
	for _, p := range k.prefixes {
		d.Regions = d.Regions.With(p.Region)
	}
	return d
}

// Regions returns the regions that are open. The caller must not change the result.
func (k *Keyspace) Regions() Regions { return k.open.Load().regions }

// Databases returns the databases that are open, by index. The caller must not change the result.
func (k *Keyspace) Databases() map[int]*Database { return k.open.Load().databases }

// Prefixes returns the mapped prefixes, the longest first. The caller must not change the result.
func (k *Keyspace) Prefixes() []Prefix { return k.prefixes }

// Database returns a database, opening it if it is one of Config.OnDemand, or nil.
func (k *Keyspace) Database(number int64) *Database {
	if number < 0 || number >= MaxDatabase {
		return nil
	}
	index := int(number)
	if d := k.Databases()[index]; d != nil {
		return d
	}
	if k.config.OnDemand[index] == "" {
		return nil
	}
	d, err := k.openOnDemand(index)
	if err != nil {
		k.config.Logger.Error("RESP database not opened", "database", index, "error", err)
	}
	return d
}

func (k *Keyspace) openOnDemand(index int) (*Database, error) {
	k.opening.Lock()
	defer k.opening.Unlock()
	if d := k.Databases()[index]; d != nil { // another client has opened it meanwhile
		return d, nil
	}
	open := k.open.Load().clone()
	r, err := k.openRegion(open, k.config.OnDemand[index])
	if err != nil {
		return nil, err
	}
	open.databases[index] = k.newDatabase(index, r)
	if err := k.publish(open); err != nil {
		return nil, err
	}
	return open.databases[index], nil
}

func (k *Keyspace) publish(open *catalog) error {
	if k == k.home {
		if err := k.watchLocked(open.all); err != nil {
			return err
		}
	}
	k.open.Store(open)
	return nil
}

// OpenUsed opens the on-demand databases that only clients of other nodes have used so far, so that
// operations on all databases, such as FLUSHALL, include them.
func (k *Keyspace) OpenUsed() {
	var version int64
	if k.config.ExistsVersion != nil {
		version = int64(k.config.ExistsVersion())
	}
	if version != 0 && version == k.searchedAt.Load() {
		return
	}
	for index, name := range k.config.OnDemand {
		if k.config.Exists(name) && k.Database(int64(index)) == nil {
			version = 0 // try again next time
		}
	}
	k.searchedAt.Store(version)
}

// RegionOf returns the region of a key of a database.
func (k *Keyspace) RegionOf(d *Database, key string) *Region {
	for i := range k.prefixes {
		if strings.HasPrefix(key, k.prefixes[i].Text) {
			return k.prefixes[i].Region
		}
	}
	return d.Base
}

// RegionNamed returns a region that a database is mapped to, or nil. It opens the database if
// necessary.
func (k *Keyspace) RegionNamed(name string) *Region {
	if index, onDemand := k.onDemandIndex[name]; onDemand {
		if d := k.Database(int64(index)); d != nil {
			return d.Base
		}
	}
	return k.Regions().named(name)
}

// MapSum returns a checksum of the database map. It is equal on nodes that map databases and
// prefixes to the same regions.
func (k *Keyspace) MapSum() uint64 { return k.mapSum }

func sumOfMap(mapped Map, onDemand map[int]string) (sum uint64) {
	add := func(m Mapping) {
		h := fnv.New64a()
		fmt.Fprintf(h, "%q=%q", m.from(), m.Region)
		sum += h.Sum64()
	}
	for _, m := range mapped {
		add(m)
	}
	for index, region := range onDemand {
		add(Mapping{Database: index, Region: region})
	}
	return sum
}
