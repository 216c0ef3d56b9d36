// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"slices"
	"strconv"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/resp/keyspace"
)

const (
	defaultDatabases = 16        // as in Redis
	databaseObjects  = 1_000_000 // MaxObjects of a database's region that no file declares
)

// databases says which region each RESP database and key prefix is.
type databases struct {
	mapped   keyspace.Map
	onDemand map[int]string
}

// planDatabases gives each of the first sixteen databases that neither the flag nor the ccf
// maps a region of its own, and adds the settings of those regions to c. It must run before
// the node opens, as a peer may name such a region at once.
func planDatabases(c *ccf.Config, flag string) (d databases, err error) {
	if text := cmp.Or(flag, respMap(c)); text != "" {
		if d.mapped, err = keyspace.ParseMap(text); err != nil {
			return d, err
		}
	}
	for _, m := range d.mapped {
		c.Databases = append(c.Databases, databaseOf(c, m, flag))
	}
	d.onDemand = map[int]string{}
	settings := databaseRegion(c, d.mapped)
	for index := range defaultDatabases {
		if slices.ContainsFunc(d.mapped, func(m keyspace.Mapping) bool { return m.Prefix == "" && m.Database == index }) {
			continue
		}
		settings.Name = ccf.DatabasePrefix + strconv.Itoa(index)
		c.Databases = append(c.Databases, ccf.Database{Name: strconv.Itoa(index), Region: settings.Name})
		if _, declared := c.Region(settings.Name); !declared {
			if index > 0 {
				c.OnDemand, d.onDemand[index] = append(c.OnDemand, settings), settings.Name
				continue
			}
			c.Regions = append(c.Regions, settings) // every client starts in database 0
		}
		d.mapped = append(d.mapped, keyspace.Mapping{Database: index, Region: settings.Name})
	}
	return d, nil
}

// databaseOf returns an entry of the map with its origin.
func databaseOf(c *ccf.Config, m keyspace.Mapping, flag string) ccf.Database {
	d := ccf.Database{Name: strconv.Itoa(m.Database), Region: m.Region, Where: "--resp-map"}
	if m.Prefix != "" {
		d.Name = m.Prefix + "*"
	}
	if flag == "" {
		d.Where = "RespMap at " + c.Position(m.Region, "RespMap").String()
	}
	return d
}

// databaseRegion returns settings that suit a framework's cache. They are not those of
// jcs.default, which often has 100 objects, a short lifetime or invalidation. The region is
// ordered, over the endpoint of the other ordered regions, else over the first of a mapped region,
// else of any. A node that only sends cannot take part in an order, so its region is replicated.
func databaseRegion(c *ccf.Config, mapped keyspace.Map) ccf.Region {
	r := ccf.Region{MaxObjects: databaseObjects, UseLateral: true, Attr: cache.Attributes{Eternal: true, Lateral: true},
		MaxMemoryIdle: -1, MaxSpoolPerRun: -1, AckTimeout: c.Default.AckTimeout, Where: c.Default.Where,
		Persist: c.Default.Persist, PersistWait: c.Default.PersistWait}
	var preferred []ccf.Region
	for _, m := range mapped {
		region, _ := c.Region(m.Region)
		preferred = append(preferred, region)
	}
	declared := slices.Concat([]ccf.Region{c.Default}, c.Regions)
	ordered := slices.DeleteFunc(slices.Clone(declared), func(r ccf.Region) bool { return r.Mode != ccf.ModeOrdered })
	for _, region := range slices.Concat(ordered, preferred, declared) {
		for _, name := range region.Auxiliaries {
			if a, _ := c.Auxiliary(name); a.Lateral != nil && !a.Lateral.ListenOnly {
				r.Mode, r.Auxiliaries = ccf.ModeOrdered, []string{name}
				if !a.Lateral.Receive {
					r.Mode = ccf.ModeReplicate
				}
				return r
			}
		}
	}
	return r
}
