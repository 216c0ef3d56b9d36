// SPDX-License-Identifier: Apache-2.0

package db_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/base/invariant"
	"lateral/internal/db"
	"lateral/internal/regions/region"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// base is the time at which every test starts.
const base = int64(1_700_000_000_000)

// A setup says how a host differs from a primary with unbounded memory.
type setup struct {
	replica  bool
	local    bool // the host has data files, but no replication log
	maxKeys  int  // per database; 0 means unlimited
	tiered   bool
	discards bool       // the log and the files keep nothing
	stages   *db.Stages // nil if the test imports nothing
}

// A host is a test node with two databases. Each lends its table to a region.Region, its mirror, which
// makes the merged writes of a change of modes.
type host struct {
	setup
	t       testing.TB
	now     int64
	lagging bool // freezes the replication log's clock, so that no key expires
	merges  bool // writes go through the mirror regions
	clock   cache.Clock
	budget  *store.Budget
	copies  journal.Copies
	tx      db.Tx
	dbs     [2]*database

	mu         sync.Mutex // guards the rest
	log, files tape
	notes      []string
	flushes    int
	kept       [][2]string // long values that the file writer may retain, each with a copy to compare it with
}

type database struct {
	*db.DB
	host    *host
	number  int
	mirror  *region.Region
	table   *store.Table
	digest  *sum
	counted bool // the digest covers the table
}

func newHost(t testing.TB, s setup) *host {
	h := &host{setup: s, t: t, now: base, lagging: s.replica}
	h.clock.Node = 1
	if s.replica {
		h.clock.Node = 2
	}
	h.budget = store.NewBudget(func() int64 { return h.now })
	h.copies.Dataset = func(name string) *journal.Dataset { return h.dbs[name[0]-'0'].Dataset() }
	for i := range h.dbs {
		h.dbs[i] = h.open(i)
	}
	return h
}

func (h *host) open(number int) *database {
	d := &database{host: h, number: number}
	c := db.Config{Name: strconv.Itoa(number), Clock: &h.clock, Copies: &h.copies, Files: sink{h, &h.files, number}, Flushing: h.flushing,
		Stages: h.stages, Replaced: func(int, int64, cache.Stamp) {},
		Table: store.Config{Policy: store.ByFrequency, MaxObjects: cmp.Or(h.maxKeys, -1), Attr: cache.DefaultAttributes, Budget: h.budget, Seed: 1}}
	if !h.local {
		c.Log, c.Tx = logOf{h, number}, &h.tx
		c.Table.Policy, c.Table.Order, c.Table.Hooks.LogTime = store.ByStamp, h, h.logTime
	}
	d.DB = db.New(c)
	d.table = d.Dataset().Table
	if h.tiered {
		d.SetTier(h.now, silentTier{}, true)
	}
	d.borrow()
	return d
}

// borrow replaces the mirror with a new one, whose digest is empty.
func (d *database) borrow() {
	h := d.host
	s := region.Settings{Name: strconv.Itoa(d.number), MaxObjects: -1, Attr: cache.DefaultAttributes, Borrowed: d.table,
		Journal: sink{h, &h.files, d.number}, Copies: &h.copies, Join: fields.Merge}
	if !h.local {
		gates := region.Filters{UseLateral: true, AllowPut: true}
		s.Auxiliaries = []region.Binding{{Kind: cache.Lateral, Aux: peers{log: sink{h, &h.log, d.number}}, Filters: gates}}
	}
	var err error
	d.digest, d.counted = new(sum), false
	d.mirror, err = region.New(s, &h.clock, d.digest)
	h.must(err)
	d.Lend(nil)
}

// silentTier is a backing tier that stores nothing.
type silentTier struct{}

func (silentTier) Observe(cache.Op, cache.Element, cache.Origin) {}
func (silentTier) Evicting(cache.Element)                        {}

func (h *host) Role() store.Role {
	if h.replica {
		return store.Replica
	}
	return store.Primary
}

func (*host) Enter() bool { return true }
func (*host) Leave()      {}

func (h *host) logTime(now int64) int64 {
	if h.lagging {
		return base
	}
	return now
}

func (h *host) flushing(int, int64) func(cache.Stamp) {
	return func(cache.Stamp) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.flushes++
	}
}

func (h *host) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

// A record belongs to the replication log if its kind is 0, and otherwise to the files or an export.
type record struct {
	db    int
	kind  byte
	bytes string
}

type tape []record

func (t tape) size() (bytes int) {
	for _, r := range t {
		bytes += len(r.bytes)
	}
	return bytes
}

// A sink implements db.Files for one database by appending the records to a slice.
type sink struct {
	host *host
	to   *tape
	db   int
}

func (s sink) Append(kind byte, c cache.Change) {
	s.AppendEncoded(kind, &c, string(changelog.AppendHead(nil, &c, 0, changelog.NoOwner)))
}

func (sink) IsDurable() bool { return true }

func (s sink) AppendEncoded(kind byte, c *cache.Change, head string) {
	if s.host.discards {
		return
	}
	s.host.mu.Lock()
	defer s.host.mu.Unlock()
	*s.to = append(*s.to, record{s.db, kind, strings.Clone(head + c.Element.Value.Bytes)})
	if v := c.Element.Value.Bytes; kind != 0 && len(v) > changelog.MaxCopied {
		s.host.kept = append(s.host.kept, [2]string{v, strings.Clone(v)})
	}
}

// A logOf is the db.Log of one database.
type logOf struct {
	host *host
	db   int
}

func (l logOf) Append(c *cache.Change, bytes string) uint64 {
	sink{l.host, &l.host.log, l.db}.AppendEncoded(0, c, bytes)
	return 0
}

func (logOf) IsSendingFullSync() bool { return false }

func (l logOf) Note(_, note string) {
	l.host.mu.Lock()
	defer l.host.mu.Unlock()
	l.host.notes = append(l.host.notes, strings.Clone(note))
}

type writeOnly struct{}

func (writeOnly) Fetch(context.Context, string, string) (e cache.Element, ok bool, err error) { return }

// peers is a fake lateral auxiliary that appends a mirror region's writes to the log.
type peers struct {
	writeOnly
	log sink
}

func (p peers) Note(c cache.Change) { p.log.Append(0, c) }

// sum is the simplest digest: the sum of a hash over key and stamp.
type sum struct{ atomic.Uint64 }

func (d *sum) Add(key string, s cache.Stamp)            { d.Uint64.Add(mix(key, s)) }
func (d *sum) Remove(key string, s cache.Stamp)         { d.Uint64.Add(-mix(key, s)) }
func (d *sum) Reset()                                   { d.Store(0) }
func (d *sum) Replace(key string, old, now cache.Stamp) { d.Remove(key, old); d.Add(key, now) }

func mix(key string, s cache.Stamp) uint64 {
	return xxh3.Hash(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(key), s.Time), uint64(s.Node)))
}

// A request holds arguments that are valid only until end is called, like the input buffer of a connection.
type request [][]byte

func (q *request) arg(s string) string {
	*q = append(*q, []byte(s))
	return borrow.String((*q)[len(*q)-1])
}

// end overwrites the arguments, so that a retained reference yields a wrong value.
func (q *request) end() {
	for _, b := range *q {
		copy(b, poisoned(len(b)))
	}
	*q = nil
}

func poisoned(length int) string { return strings.Repeat(string([]byte{borrow.Poison}), length) }

// follow applies log records as a replica does. The records may include a full sync.
func (h *host) follow(records tape) error { return h.replay(records, journal.FullSync) }

// replay applies records and overwrites each buffer afterwards, so that a retained reference causes a wrong value.
func (h *host) replay(records tape, from journal.Origin) error {
	for _, r := range records {
		var q request
		d, bytes := h.dbs[r.db], q.arg(r.bytes)
		c, _, _, err := changelog.Decode(bytes, changelog.NoOwner, nil)
		switch e := &c.Element; {
		case err != nil:
		case from != journal.FullSync:
			err = d.Dataset().Restore(h.now, r.kind, &c, from)
		case r.kind != 0:
			err = d.Import(h.now, r.kind, &c)
		case store.IsCollection(&e.Value):
			q = nil // do not overwrite this buffer, because Region.Apply retains the command's strings
			d.Dataset().Observe(e)
			_, err = d.mirror.Apply(h.now, cache.Command{Op: c.Op, Origin: cache.FromLateral, Key: e.Key, Value: e.Value, Attr: e.Attr,
				Stamp: e.Stamp, Replaced: c.Replaced, Accessed: e.Accessed})
		default:
			err = d.Follow(h.now, &c, bytes[:len(bytes)-len(e.Value.Bytes)], 0)
		}
		q.end()
		if err != nil {
			return err
		}
	}
	return nil
}

// restore loads records as a host does at startup.
func (h *host) restore(records tape, from journal.Origin) error {
	err := h.replay(records, from)
	for _, d := range h.dbs {
		d.Dataset().EndRestore()
	}
	return err
}

// steps is a journal.Output that calls a function before each step.
type steps struct {
	sink
	before func()
}

func (s steps) Begin(string) { s.before() }
func (steps) End()           {}
func (steps) Flush() error   { return nil }

// export appends a snapshot of both databases to the tape. It calls meanwhile before each step, so that the
// test can interleave writes.
func (h *host) export(to *tape, meanwhile func()) {
	pass := h.copies.Begin()
	for _, d := range h.dbs {
		h.must(d.Dataset().Export(steps{sink{h, to, d.number}, meanwhile}, true))
	}
	for _, copied := range pass.Close() {
		h.must(copied.From.ExportElements(steps{sink: sink{h, to, int(copied.From.Name[0] - '0')}}, copied.Element))
	}
}

// settle removes all expired keys and hash fields.
func (h *host) settle() {
	h.lagging = false
	for _, d := range h.dbs {
		d.table.ExpireFields(h.now, -1)
		d.table.ExpireDue(h.now, func() {})
	}
}

// countDigests turns on the incremental checksum of each replicated database.
func (h *host) countDigests() {
	for _, d := range h.dbs {
		if !h.local {
			d.Lend(d.mirror.Merge())
			d.mirror.Merge().EnsureDigest()
			d.counted = true
		}
	}
}

// contents describes each value in memory. It does not mark values as shared, so later writes still happen in place.
func (d *database) contents() map[string]string {
	all, kinds := map[string]string{}, map[string]collection.Kind{}
	d.table.Walk(func(e *store.Entry) {
		if !e.HasValue() {
			return
		}
		a := e.Attr()
		all[e.Key()] = fmt.Sprint(e.Stamp(), " ends ", store.LifeEnd(&cache.Element{Attr: a, Stamp: e.Stamp()}), " from ", a.LifeFrom,
			" idle ", max(a.MaxIdle, 0), " tags ", a.Tags, " size ")
		if e.Form() == cache.FormCollection {
			kinds[e.Key()] = e.Kind()
		} else {
			all[e.Key()] += fmt.Sprint(e.Size(), ": ", describeText(e.Bytes()))
		}
	}, func() error { return nil })
	for key, kind := range kinds {
		d.table.View(0, key, kind, func(c *collection.Collection) {
			size := c.Edit().ResultSize() // without the tombstones of a merge, which no snapshot has
			all[key] += fmt.Sprint(size, ": ", describeMembers(c))
		})
	}
	return all
}

func describeText(text string) string { return fmt.Sprintf("%.8q %x", text, xxh3.HashString(text)) }

func describeMembers(c *collection.Collection) string {
	members := slices.Collect(c.All())
	if c.Kind() == collection.Hash { // field order can differ between replicas once a hash has been large or merged
		slices.SortFunc(members, func(a, b collection.Member) int { return strings.Compare(a.Name, b.Name) })
	}
	var b []byte
	for _, m := range members {
		b = binary.BigEndian.AppendUint64(append(b, m.Name...), xxh3.HashString(m.Value))
		b = binary.BigEndian.AppendUint64(b, uint64(m.Deadline()))
	}
	return fmt.Sprintf("%s of %d, next deadline %d, %x", c.Kind(), c.Len(), c.NextDeadline(), xxh3.Hash(b))
}

func describe(v cache.Value) string {
	if c, ok := v.Held.(*collection.Collection); ok {
		return describeMembers(c)
	}
	return describeText(v.Bytes)
}

// contents describes the keys of both databases, one per line.
func (h *host) contents() string {
	var lines []string
	for _, d := range h.dbs {
		for key, value := range d.contents() {
			lines = append(lines, fmt.Sprint(d.number, " ", key, " ", value, "\n"))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

// counts describes each table's key counts, size and fingerprint.
func (h *host) counts() (all string) {
	for _, d := range h.dbs {
		live, _, bytes := d.table.Counts()
		timed, _ := d.table.FieldStats()
		all += fmt.Sprintln(live, "keys of", bytes, "bytes,", d.table.Expiring(), "expiring,", timed, "timed, fingerprint", d.table.Fingerprint())
	}
	return all
}

// accounts describes each table's statistics, tombstone count and digest.
func (h *host) accounts() string {
	all := h.counts()
	for _, d := range h.dbs {
		all += fmt.Sprintln(d.table.Size()-d.table.Len(), "tombstones, digest", d.digest.Load())
	}
	return all
}

// audit checks that each table's statistics and digest match its entries.
func (h *host) audit() {
	h.t.Helper()
	for _, d := range h.dbs {
		if violation := invariant.Catch(d.table.Check); violation != "" {
			h.t.Fatal(violation)
		}
		if !d.counted {
			continue
		}
		var digest uint64
		d.mirror.Merge().Each(func(e cache.Element) bool {
			digest += mix(e.Key, e.Version())
			return true
		})
		if d.digest.Load() != digest {
			h.t.Fatalf("the digest is %x, but the entries give %x", d.digest.Load(), digest)
		}
	}
}

func (h *host) mustEqual(what, got, want string) {
	h.t.Helper()
	if got != want {
		h.t.Fatalf("%s: got\n%s\nwant\n%s", what, got, want)
	}
}

// do applies a command outside a transaction.
func (d *database) do(c cache.Command) cache.Reply {
	d.host.t.Helper()
	return d.apply(&db.Writer{Now: d.host.now}, c)
}

func (d *database) apply(by *db.Writer, c cache.Command) (rep cache.Reply) {
	d.host.t.Helper()
	var err error
	if d.host.merges {
		rep, err = d.mirror.Apply(by.Now, c)
	} else {
		rep, err = d.Apply(by, &c)
	}
	d.host.must(err)
	return rep
}

func (d *database) put(key, value string) cache.Reply {
	d.host.t.Helper()
	return d.do(cache.Command{Op: cache.Put, Key: key, Value: text(value)})
}

// putHash stores a hash with the fields "0", "1" and so on, each with the value "old".
func (d *database) putHash(key string, fields int) {
	edit := collection.Replace(collection.Hash)
	for i := range fields {
		edit.Add(strconv.Itoa(i), "old")
	}
	d.do(cache.Command{Op: cache.Put, Key: key, Value: edit.Value()})
}

// write calls f between Begin and End.
func (d *database) write(inTx bool, key string, f func(*db.Write)) {
	w := d.Begin(&db.Writer{Now: d.host.now, InTx: inTx}, key)
	defer w.End()
	f(w)
}

func appendText(w *db.Write, tail string) {
	old, _ := w.Text()
	w.Patch(len(old)+len(tail), []store.Span{{Offset: -len(tail), Length: len(tail)}}, func(b []byte) bool {
		copy(b[len(b)-len(tail):], tail)
		return true
	})
}

func (d *database) text(key string) string {
	e, _ := d.table.Get(d.host.now, key)
	return e.Value.Bytes
}

func text(s string) cache.Value { return cache.Value{Bytes: s} }

func lasting(d time.Duration) *cache.Attributes {
	return &cache.Attributes{Lateral: true, Spool: true, MaxLife: d, MaxIdle: -1}
}

func (logOf) TicketOfChange(string) uint64 { return 0 }

func (logOf) ReplicasAreEqual() bool { return true }

func (logOf) Announce(_, _, _ string) {}
