// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/cache"
	"lateral/internal/resp/wire"
)

// A keyspace is the databases and regions that are open. It is immutable once published:
// opening a database publishes a copy.
type keyspace struct {
	regions   []*region // by region.number
	databases map[int]*database
}

type database struct {
	index   int
	base    *region
	regions []*region // base and those of the prefixes
}

func (f *Front) regions() []*region { return f.keyspace.Load().regions }

func (f *Front) databases() map[int]*database { return f.keyspace.Load().databases }

// openMapped opens the regions of Config.Map.
func (f *Front) openMapped() error {
	k := &keyspace{databases: map[int]*database{}}
	bases := map[int]*region{}
	for _, m := range f.c.Map {
		r, err := f.openRegion(k, m.Region)
		switch {
		case err != nil:
			return fmt.Errorf("database %s: %w", m.from(), err)
		case m.Prefix != "":
			f.prefixes = append(f.prefixes, prefix{m.Prefix, r})
		default:
			bases[m.Database] = r
		}
	}
	if bases[0] == nil {
		return errors.New("database 0, which every client starts with, is mapped to no region; add 0=REGION")
	}
	slices.SortFunc(f.prefixes, func(a, b prefix) int {
		return cmp.Or(cmp.Compare(len(b.text), len(a.text)), strings.Compare(a.text, b.text))
	})
	for index, base := range bases {
		k.databases[index] = f.newDatabase(index, base)
	}
	f.keyspace.Store(k)
	return nil
}

// openRegion returns a region of an unpublished keyspace, adding it if necessary.
func (f *Front) openRegion(k *keyspace, name string) (*region, error) {
	if i := slices.IndexFunc(k.regions, func(r *region) bool { return r.Name() == name }); i >= 0 {
		return k.regions[i], nil
	}
	in, err := f.c.Open(name)
	if err != nil {
		return nil, err
	}
	r := &region{Region: in, number: len(k.regions), acks: in.Acks(), asks: in.Asks(), waits: in.Waits(), own: in.Attributes(), traced: in.Mode() == "replicate"}
	kept := *r.own
	kept.LifeFrom = cache.OwnLife
	if r.kept = &kept; f.c.Memory != nil {
		r.memory = f.c.Memory(in)
	}
	k.regions = append(k.regions, r)
	return r, nil
}

func (f *Front) newDatabase(index int, base *region) *database {
	d := &database{index: index, base: base, regions: []*region{base}}
	for _, p := range f.prefixes {
		if !slices.Contains(d.regions, p.region) {
			d.regions = append(d.regions, p.region)
		}
	}
	return d
}

// database returns a database, opening it if it is one of Config.OnDemand, or nil.
func (f *Front) database(index int) *database {
	if d := f.databases()[index]; d != nil || f.c.OnDemand[index] == "" {
		return d
	}
	f.opening.Lock()
	defer f.opening.Unlock()
	if d := f.databases()[index]; d != nil {
		return d
	}
	k := &keyspace{regions: slices.Clone(f.regions()), databases: maps.Clone(f.databases())}
	r, err := f.openRegion(k, f.c.OnDemand[index])
	if err == nil && f.watchers.all.Load() != nil {
		err = f.watchers.extend(k.regions)
	}
	if err != nil {
		f.c.Logger.Error("RESP database not opened", "database", index, "error", err)
		return nil
	}
	k.databases[index] = f.newDatabase(index, r)
	f.keyspace.Store(k)
	return k.databases[index]
}

// openUsed opens the databases that only clients of other nodes have selected so far.
// FLUSHALL, INFO and notifications cover them too.
func (f *Front) openUsed() {
	for index, name := range f.c.OnDemand {
		if f.c.Exists(name) {
			f.database(index)
		}
	}
}

// openNotified opens the database whose keyspace notifications a channel or pattern names, so
// that a subscriber that never selects it receives the first event.
func (f *Front) openNotified(channel string) {
	kind, rest, _ := strings.Cut(channel, "@")
	if !strings.HasPrefix(kind, "__key") {
		return
	}
	number, _, _ := strings.Cut(rest, "__")
	f.numbered([]byte(number))
}

// numbered returns the database with a decimal number, or nil.
func (f *Front) numbered(arg []byte) *database {
	n, ok := wire.ParseInt(arg)
	if !ok || n < 0 || n >= MaxDatabase {
		return nil
	}
	return f.database(int(n))
}

// selectDB selects a database; false: there is none with that number.
func (c *client) selectDB(arg []byte) bool {
	d := c.f.numbered(arg)
	if d != nil {
		c.db, c.lost = d, ""
	}
	return d != nil
}
