// SPDX-License-Identifier: Apache-2.0

package cached

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/region"
)

// Settings returns the region settings that this endpoint sends to its peers, so that they can
// detect mismatches.
func (e *Peers) Settings() *cache.EndpointSettings {
	c := e.Net.Process.CCF
	s := &cache.EndpointSettings{Regions: map[string]cache.RegionSettings{}, Databases: map[string]cache.Setting{}, Light: e.Net.Config.Light}
	for _, r := range slices.Concat([]ccf.Region{c.Default}, c.Regions, c.OnDemand) {
		mode := e.modeOf(&r)
		if mode != "" && !isExtraDatabase(r.Name) {
			_, isDatabase := e.Net.Process.DatabasesOf(r.Name)
			settings := regionSettings(c, &r, mode, isDatabase)
			if mode == coherence.Invalidate {
				settings.Puts = e.effectOfPut(&r)
			}
			s.Regions[r.Name] = settings
		}
	}
	// Kind is a hash of the declared region names, which identifies the kind of service.
	var declared []string
	witnesses := 0
	for _, r := range c.Regions {
		if !strings.HasPrefix(r.Name, ccf.DatabasePrefix) {
			declared = append(declared, r.Name)
		}
		if r.Witness {
			witnesses++
		}
	}
	slices.Sort(declared)
	s.Kind = strconv.FormatUint(xxh3.HashString(strings.Join(declared, "\x00")), 16)
	if witnesses > 0 && witnesses >= len(declared) {
		// A node that is only a witness has no clients, so its databases are irrelevant.
		return s
	}
	for _, d := range c.Databases {
		if d.Where != "" || !isExtraDatabase(d.Region) {
			s.Databases[d.Name] = cache.Setting{Value: d.Region, Where: d.Where}
		}
	}
	return s
}

// effectOfPut says whether a put into an invalidated region removes the key on the endpoint's peers.
func (e *Peers) effectOfPut(r *ccf.Region) cache.Setting {
	if r.UseLateral && r.Attr.Lateral && e.Net.Config.IssueRemoveOnPut {
		return cache.Setting{Value: "a removal"}
	}
	return cache.Setting{Value: "local"}
}

// modeOf returns the mode of a region according to its configuration, or "" if the region is shared
// only over other endpoints.
func (e *Peers) modeOf(r *ccf.Region) coherence.Mode {
	var gates []region.Filters
	for _, name := range r.Auxiliaries {
		a, _ := e.Net.Process.CCF.Auxiliary(name)
		if a.Lateral != nil {
			// Use the configuration, because the other endpoints may not be open yet.
			gates = append(gates, FiltersOf(a.Lateral, r))
		}
	}
	switch {
	case len(gates) > 0 && !slices.Contains(r.Auxiliaries, e.Net.Name):
		return ""
	case r.Mode == ccf.ModeOrdered:
		return coherence.Mode(r.WrittenMode())
	}
	return region.ModeOf(&r.Attr, gates)
}

// regionSettings returns the settings of one region that peers compare, each with the place where
// it is configured.
func regionSettings(c *ccf.Config, r *ccf.Region, mode coherence.Mode, isDatabase bool) cache.RegionSettings {
	setting := func(value any, attributes ...string) cache.Setting {
		return cache.Setting{Value: fmt.Sprint(value), Where: position(c, r, attributes...).String()}
	}
	s := cache.RegionSettings{Mode: setting(mode, "Mode", "IsLateral"), MaxObjects: setting(r.MaxObjects, "MaxObjects"), Witness: r.Witness,
		Defaults: map[string]string{}}
	if r.MaxObjects < 0 && !isDatabase && position(c, r, "MaxObjects") == (ccf.Pos{}) {
		s.Defaults["MaxObjects"], s.MaxObjects.Value = s.MaxObjects.Value, strconv.Itoa(ccf.ModeMaxObjects)
	}
	if r.Mode == "" && s.Mode.Where == (ccf.Pos{}).String() {
		s.Mode.Where = r.Where.String() // The mode follows from the region's list of auxiliaries.
	}
	if r.MaxBytes != 0 {
		s.MaxBytes = setting(r.MaxBytes, "MaxBytes")
	}
	switch acks := cmp.Or(cache.Acks(r.Acks), cache.NoAcks); {
	case mode != coherence.Replicate:
	case position(c, r, "Acks") != (ccf.Pos{}):
		s.Acks = setting(acks, "Acks")
	case acks != cache.NoAcks:
		s.Defaults["Acks"] = acks.String()
	}
	if r.Strict {
		s.Strict = setting(true, "Strict")
	}
	if r.Persist && mode.Replicated() {
		s.Persist = cache.Setting{Value: "true", Where: "--appendonly"}
		if at := cmp.Or(c.Position(r.Name, "Persist"), c.Position("", "Persist")); at != (ccf.Pos{}) {
			s.Persist.Where = at.String()
		}
	}
	if life := ttlText(&r.Attr); life != "" {
		s.TTL = setting(life, "MaxLifeSeconds", "IdleTime")
	}
	s.Tiered = slices.ContainsFunc(r.Auxiliaries, func(name string) bool {
		a, _ := c.Auxiliary(name)
		return a.Disk != nil || a.Remote != nil
	})
	return s
}

// position returns the ccf position of the first of the given attributes that is set for a region.
func position(c *ccf.Config, r *ccf.Region, attributes ...string) (at ccf.Pos) {
	for _, name := range attributes {
		at = cmp.Or(at, c.Position(r.Name, name))
	}
	return at
}

// ttlText formats the TTL and idle timeout in a. It returns "" if elements never expire.
func ttlText(a *cache.Attributes) string {
	var parts []string
	if !a.Eternal && a.MaxLife > 0 {
		parts = append(parts, a.MaxLife.String())
	}
	if !a.Eternal && a.MaxIdle > 0 {
		parts = append(parts, a.MaxIdle.String()+" idle")
	}
	return strings.Join(parts, " or ")
}

// isExtraDatabase reports whether region is database number 16 or higher. The mesh handshake cannot
// list thousands of databases, so for these only the count is compared.
func isExtraDatabase(region string) bool {
	digits, ok := strings.CutPrefix(region, ccf.DatabasePrefix)
	number, _ := strconv.Atoi(digits)
	return ok && number >= 16
}

// FiltersOf returns the filters that apply between a region and a lateral auxiliary.
func FiltersOf(e *ccf.Lateral, c *ccf.Region) region.Filters {
	replicate := coherence.Mode(c.Mode).Replicated()
	return region.Filters{
		UseLateral:             c.UseLateral,
		UseRemote:              c.UseRemote,
		UseDisk:                c.UseDisk,
		DiskUpdate:             c.DiskUpdate,
		AllowPut:               e.AllowPut || replicate,
		IssueRemoveOnPut:       e.IssueRemoveOnPut && !replicate,
		AllowGet:               e.AllowGet,
		PutOnlyMode:            e.PutOnlyMode,
		FilterRemoveByHashCode: e.FilterRemoveByHashCode,
	}
}

// LeaseOf returns the shortest lease length among the strict regions that use an endpoint, or 0 if
// there are none.
func LeaseOf(c *ccf.Config, endpoint string) (lease time.Duration) {
	for _, r := range append([]ccf.Region{c.Default}, c.Regions...) {
		for _, name := range r.Auxiliaries {
			if r.Strict && name == endpoint && (lease == 0 || r.Lease < lease) {
				lease = r.Lease
			}
		}
	}
	return lease
}
