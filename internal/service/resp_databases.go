// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"slices"
	"strconv"

	"lateral/ccf"
	"lateral/internal/resp/keyspace"
)

const defaultDatabases = 16 // as in Redis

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
	var regions []string
	for _, m := range d.mapped {
		c.Databases = append(c.Databases, databaseOf(c, m, flag))
		regions = append(regions, m.Region)
	}
	d.onDemand = map[int]string{}
	settings := c.DatabaseRegion(regions...)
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
	c.Findings = append(c.Findings, c.DatabaseFindings()...) // the node logs them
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
