// SPDX-License-Identifier: Apache-2.0

// Package backup writes the databases of a node as an RDB file, as they were at one moment.
//
// Take holds the gate of the keyspace while each region chooses the moment of its
// Image. So a transaction or script is wholly in the file or not at all, wherever it ran, unless
// it ran on a peer in a replicated region, whose writes arrive one by one. Clients wait for that step
// only. Plan then reads the images once, because the first bytes of a file have its version, and Write
// reads them again.
package backup

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/transfer/rdb"
)

// An DatabaseSnapshot is what a region holds at one moment. Its methods are called in this order.
type DatabaseSnapshot interface {
	// Take chooses the moment. Clients wait meanwhile.
	Take()
	// Detach does the rest of the work that must not wait for a slow reader.
	Detach() error
	// Each yields the elements that live at a time, each once, until yield returns false. It may be called again.
	// An element is valid until yield returns.
	Each(now int64, yield func(*cache.Element) bool) error
	Close()
}

// A laggingSnapshot reads keys from outside memory before its moment, and has to catch up with the writers just before it.
type laggingSnapshot interface{ Approach() error }

// A Source prepares the Image of a region. A caveat says what that may lack, as a sentence without its subject.
type Source func(ctx context.Context, region string) (_ DatabaseSnapshot, caveat string, err error)

// Options say how a Snapshot is written.
type Options struct {
	Version            rdb.Version // 0: the lowest that holds the data
	DropFieldLifetimes bool
	PrefixDatabase     int // gets the keys with a mapped prefix, which clients see in every database
}

// A Summary describes a file.
type Summary struct {
	Keys    int         `json:"keys"`
	Version rdb.Version `json:"rdb_version"`
	Notes   []string    `json:"notes,omitempty"` // what is left out or changed
}

// A Snapshot is the images of all regions that clients can reach.
type Snapshot struct {
	// Aux has further auxiliary fields for the file, by name. It may be set before Write.
	Aux map[string]string

	space   *keyspace.Keyspace
	parts   []*regionSnapshot
	taken   int64 // ms since 1970
	caveats []string
}

type regionSnapshot struct {
	region    *keyspace.Region
	snapshot  DatabaseSnapshot
	clock     command.Clock
	databases []int // of which the region is the base
}

// Take makes a snapshot, which must be closed. The caller must not hold the gate.
func Take(ctx context.Context, space *keyspace.Keyspace, source Source) (*Snapshot, error) {
	s := &Snapshot{space: space}
	err := s.take(ctx, source)
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Snapshot) take(ctx context.Context, source Source) error {
	// A database that is opened meanwhile may have half of a transaction. Their number bounds the loop.
	for complete := false; !complete; {
		s.space.OpenUsed()
		if err := s.prepare(ctx, source); err != nil {
			return err
		}
		if err := s.catchUp(); err != nil {
			return err
		}
		s.space.Still(func() {
			s.space.OpenUsed()
			complete = len(s.parts) == len(s.space.Regions())
			if complete {
				s.takeSnapshots()
			}
		})
	}
	for _, p := range s.parts {
		if err := p.snapshot.Detach(); err != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(p.region.Name()), err)
		}
	}
	return nil
}

// prepare adds the regions that have no part yet.
func (s *Snapshot) prepare(ctx context.Context, source Source) error {
	for _, r := range s.space.Regions()[len(s.parts):] {
		snapshot, caveat, err := source(ctx, r.Name())
		if err != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(r.Name()), err)
		}
		if caveat != "" {
			s.caveats = append(s.caveats, textfmt.Region(r.Name())+" "+caveat)
		}
		s.parts = append(s.parts, &regionSnapshot{region: r, snapshot: snapshot})
	}
	return nil
}

// catchUp takes two rounds, since the first images fall behind again while the others catch up.
func (s *Snapshot) catchUp() error {
	for _, p := range slices.Concat(s.parts, s.parts) {
		snapshot, lags := p.snapshot.(laggingSnapshot)
		if !lags {
			continue
		}
		if err := snapshot.Approach(); err != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(p.region.Name()), err)
		}
	}
	return nil
}

func (s *Snapshot) takeSnapshots() {
	databases := s.space.Databases()
	for _, p := range s.parts {
		p.clock = command.ClockOf(p.region)
		p.snapshot.Take()
		s.taken = p.clock.Now - p.clock.Ahead
		for _, index := range slices.Sorted(maps.Keys(databases)) {
			if databases[index].Base == p.region {
				p.databases = append(p.databases, index)
			}
		}
	}
}

// Close releases the snapshot.
func (s *Snapshot) Close() {
	for _, p := range s.parts {
		p.snapshot.Close()
	}
}

// A noteCounts counts the keys that a note is about.
type noteCounts struct {
	unreachable, prefixed, java, timed, streams int

	entry rdb.Entry // of the current key, so that none is allocated
}

// each calls f with the keys of the file.
func (s *Snapshot) each(ctx context.Context, o *Options, t *noteCounts, f func(*rdb.Entry) error) (err error) {
	for _, p := range s.parts {
		failure := p.snapshot.Each(p.clock.Now, func(e *cache.Element) bool {
			err = ctx.Err()
			if err == nil {
				err = s.export(p, e, o, t, f)
			}
			return err == nil
		})
		if failure != nil {
			return fmt.Errorf("%s: %w", textfmt.Region(p.region.Name()), failure)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Snapshot) export(p *regionSnapshot, e *cache.Element, o *Options, t *noteCounts, f func(*rdb.Entry) error) error {
	v := p.region.ValueOf(e, p.clock.Now)
	value, found, err := command.Export(&v, p.clock)
	if err != nil {
		return fmt.Errorf("%s, key %.100q: %w", textfmt.Region(p.region.Name()), e.Key, err)
	}
	if !found {
		return nil
	}
	key, databases := s.keyAndDatabases(p, e.Key, o, t)
	if len(databases) == 0 {
		t.unreachable++
		return nil
	}
	t.count(e, &value)
	if o.DropFieldLifetimes {
		value.DropFieldTTLs()
	}
	entry := &t.entry
	*entry = rdb.Entry{Key: key, Value: value}
	if at, expires := v.Deadline(); expires {
		entry.Expires = at - p.clock.Ahead
	}
	for _, index := range databases {
		entry.Database = index
		if err := f(entry); err != nil {
			return err
		}
	}
	return nil
}

// keyAndDatabases returns the key of an element, and the databases that get it: none if no client can name it.
func (s *Snapshot) keyAndDatabases(p *regionSnapshot, name string, o *Options, t *noteCounts) (key string, databases []int) {
	key, named := keyspace.ClientKey(name)
	if !named {
		return "", nil
	}
	for _, prefix := range s.space.Prefixes() {
		if !strings.HasPrefix(key, prefix.Text) {
			continue
		}
		if prefix.Region != p.region {
			return "", nil
		}
		t.prefixed++
		return key, []int{o.PrefixDatabase}
	}
	return key, p.databases
}

func (t *noteCounts) count(e *cache.Element, v *rdb.Value) {
	switch {
	case e.Value.Form == cache.FormJava:
		t.java++
	case v.Kind == rdb.Stream:
		t.streams++
	case v.Kind == rdb.Hash && v.HasFieldTTLs():
		t.timed++
	}
}

// Plan returns what Write will write. If the options would lose data unasked, it names the first such key.
func (s *Snapshot) Plan(ctx context.Context, o Options) (Summary, error) {
	plan := Summary{Version: rdb.Redis6, Notes: slices.Clone(s.caveats)}
	var t noteCounts
	err := s.each(ctx, &o, &t, func(e *rdb.Entry) error {
		needed := e.LowestVersion()
		if o.Version != 0 && needed.HoldsFieldTTLs() && !o.Version.HoldsFieldTTLs() {
			return fmt.Errorf("key %.100q of database %d: %w", e.Key, e.Database, rdb.ErrFieldTTLs)
		}
		plan.Keys++
		plan.Version = max(plan.Version, needed)
		return nil
	})
	if o.Version != 0 {
		plan.Version = o.Version
	}
	note := func(n int, applies bool, what string) {
		if n > 0 && applies {
			plan.Notes = append(plan.Notes, fmt.Sprintf("%s: %d", what, n))
		}
	}
	note(t.unreachable, true, "keys that no Redis client can name are left out")
	note(t.prefixed, true, fmt.Sprintf("keys with a mapped prefix are in database %d", o.PrefixDatabase))
	note(t.java, true, "Java values are written as the strings that GET returns")
	note(t.timed, o.DropFieldLifetimes, "hashes are written without the TTLs of their fields")
	note(t.streams, plan.Version < rdb.Redis7, "streams are written without the counters that XINFO shows")
	return plan, err
}

// Write writes the file that Plan has described for the same options. It gives the same size each time.
func (s *Snapshot) Write(ctx context.Context, to io.Writer, o Options, plan Summary) error {
	w := rdb.NewWriter(to, plan.Version, s.taken)
	for _, name := range slices.Sorted(maps.Keys(s.Aux)) {
		w.Aux(name, s.Aux[name])
	}
	if err := s.each(ctx, &o, new(noteCounts), w.Write); err != nil {
		return err
	}
	return w.Close()
}
