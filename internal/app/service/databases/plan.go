// SPDX-License-Identifier: Apache-2.0

// Package databases maps Redis databases to regions, and connects a Redis server to the node that
// holds those regions. Both the service and the test clusters use it.
package databases

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp"
	"lateral/internal/transfer/backup"
)

const defaultDatabases = 16 // as in Redis

// A Plan maps each Redis database and key prefix to a region. OnDemand maps database numbers to the
// regions that are created only on first use.
type Plan struct {
	Mapped   keyspace.Map
	OnDemand map[int]string

	onDemandIndex map[string]int // OnDemand, inverted
	// inLogOnly is true if the on-demand regions are ordered and have no tier in the cache.ccf, so
	// that all their keys arrive through the primary's log.
	inLogOnly bool
}

// NewPlan builds the mapping from the --resp-map flag, or else from the RespMap settings in c. Each
// database that is not mapped gets its own region, whose settings NewPlan adds to c. It must run
// before the node opens, because a peer may refer to these regions at once.
func NewPlan(c *ccf.Config, flag string) (d Plan, err error) {
	if text := cmp.Or(flag, respMap(c)); text != "" {
		d.Mapped, err = keyspace.ParseMap(text)
		if err != nil {
			return d, err
		}
	}
	var regions []string
	for _, m := range d.Mapped {
		c.Databases = append(c.Databases, databaseOf(c, m, flag))
		regions = append(regions, m.Region)
	}
	c.AddDatabaseEndpoint()
	for _, name := range regions {
		c.MapRegion(name, regions)
	}
	d.OnDemand, d.onDemandIndex = map[int]string{}, map[string]int{}
	settings := c.DatabaseRegion(regions...)
	d.inLogOnly = settings.Mode == ccf.ModeOrdered && len(settings.Auxiliaries) == 1
	var onDemand []ccf.Region
	count, _ := strconv.Atoi(c.Directives["databases"].Value)
	// Give each remaining database its own region. There are always at least 16 databases, even if
	// this host is configured with fewer, because another host may have written keys to the higher
	// ones.
	for index := range max(count, defaultDatabases) {
		if slices.ContainsFunc(d.Mapped, func(m keyspace.Mapping) bool { return m.Prefix == "" && m.Database == index }) {
			continue
		}
		settings.Name = ccf.DatabasePrefix + strconv.Itoa(index)
		c.Databases = append(c.Databases, ccf.Database{Name: strconv.Itoa(index), Region: settings.Name})
		if _, declared := c.Region(settings.Name); !declared {
			if index > 0 {
				onDemand = append(onDemand, settings)
				d.OnDemand[index], d.onDemandIndex[settings.Name] = settings.Name, index
				continue
			}
			c.Regions = append(c.Regions, settings) // created at once, since every client starts in database 0
		}
		d.Mapped = append(d.Mapped, keyspace.Mapping{Database: index, Region: settings.Name})
	}
	c.OnDemand = append(c.OnDemand, onDemand...)
	c.Findings = append(c.Findings, c.DatabaseFindings()...) // the node logs them
	return d, nil
}

// databaseOf describes one entry of the mapping, including where it was configured.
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

// respMap combines the RespMap settings of all regions into the syntax of --resp-map.
func respMap(c *ccf.Config) string {
	var parts []string
	for _, r := range c.Regions {
		for from := range strings.SplitSeq(r.RespMap, ",") {
			from = strings.TrimSpace(from)
			if from != "" {
				parts = append(parts, from+"="+r.Name)
			}
		}
	}
	return strings.Join(parts, ",")
}

// Of returns the database numbers and key prefixes that map to a region.
func (d Plan) Of(region string) (names []string) {
	for _, m := range d.Mapped {
		switch {
		case m.Region != region:
		case m.Prefix != "":
			names = append(names, m.Prefix+"*")
		default:
			names = append(names, strconv.Itoa(m.Database))
		}
	}
	if index, found := d.onDemandIndex[region]; found {
		names = append(names, strconv.Itoa(index))
	}
	return names
}

// ServerConfig returns the configuration that connects a Redis server to a node's databases. The
// fields Open and Memory are left for the caller to set, so that it can measure accesses.
func (d Plan) ServerConfig(n *lateral.Node) resp.Config {
	inner := node.OfNode(n)
	region := func(name string) *node.Region {
		s, _ := n.Store(name) // cannot fail, because the server has already opened the region
		return node.OfStore(s)
	}
	// A backing tier may have keys of any database, so all of them count as existing.
	exists := func(name string) bool { return inner.Tier().Backed() || inner.HasRegion(name) }
	existsVersion := func() int {
		if inner.Tier().Backed() {
			return -1
		}
		return inner.CountRegions() // regions are never removed
	}
	snapshotOfPrefix := func(prefix string) backup.Source {
		return func(ctx context.Context, name string) (backup.DatabaseSnapshot, string, error) {
			return region(name).NewSnapshot(ctx, prefix)
		}
	}
	return resp.Config{
		Map: d.Mapped, OnDemand: d.OnDemand, Exists: exists, ExistsVersion: existsVersion, BeforeFirstChange: inner.BeforeFirstChange,
		Vacant:  func(name string) bool { return d.inLogOnly && !exists(name) },
		Version: lateral.Version, Node: n.Status().Node, Status: n.Status,
		Bus: inner.Bus(), Replicator: inner.Replicator(), Atomic: inner.Atomic(), Bulk: inner.Bulk(),
		CreateOrdered: inner.CreateOrdered, Barrier: inner.Barrier, Failover: n.Failover, Shared: inner.Shared(), Eviction: inner.Eviction,
		Directives: inner.Directives(), Report: inner.ReportSettings, Archive: new(inner.ArchiveHost()), Tier: inner.Tier().Ask,
		DataLimit: inner.DataLimit, CompactFiles: inner.CompactFiles, SQLWitness: inner.SQLWitness(), RecordAction: inner.RecordAction, RecordFlush: inner.RecordFlush,

		LocalReads:   func(name string) bool { return !region(name).Confirms() },
		MeanTTL:      func(name string) time.Duration { return region(name).MeanTTL() },
		RegionStatus: func(name string) cache.RegionStatus { return region(name).Status() },
		Backing: func(name string) keyspace.Backing {
			if r := region(name); r.Replicator != nil {
				return r.Local
			}
			return nil
		},
		Snapshot: snapshotOfPrefix(""), SnapshotOfPrefix: snapshotOfPrefix,
	}
}
