// SPDX-License-Identifier: Apache-2.0

package keyloss

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/redis/setting"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/store"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/archive/retention"
)

// A Host is the present state of the host that assesses a change of settings.
type Host struct {
	Now time.Time
	// Settings holds the values in force, as CONFIG GET shows them.
	Settings  map[string]string
	Databases []Database

	UsedMemory int64 // bytes that count against the part of maxmemory that holds keys
	// DataLimit returns the part of a value of maxmemory that holds keys.
	DataLimit func(maxMemory int64) int64
	// Full is true if the data has reached the limit of any host. The smallest in-sync replica
	// limits the data of all hosts.
	Full bool

	IsReplica      bool // another host decides on evictions
	InSyncReplicas int
	Clients        int
	Points         []archive.Summary // the restore points on this host
}

// A Database is one region that Redis clients use.
type Database struct {
	Region  string
	Numbers []int // the databases that are stored in the region, in ascending order
	Keys    int64
	Bytes   int64 // size of keys and values
	// Backed is true if a Valkey tier holds all keys, so that evictions for maxmemory lose nothing.
	// Bytes is then an estimate.
	Backed bool
}

// size returns the bytes that count against the database's own limit.
func (d *Database) size() int64 { return d.Bytes + d.Keys*store.KeyOverhead }

// An Impact is what a change of settings would do.
type Impact struct {
	Effects      []string // as in Outcome
	Irreversible bool     // as in Outcome
	Regions      []string // the regions that may lose keys
}

// MayEvict reports whether a change of the named setting can evict keys.
func MayEvict(name string) bool {
	return name == setting.MaxMemory.Name || strings.HasPrefix(name, eviction.PolicyName) || strings.HasPrefix(name, eviction.DatabaseLimit)
}

// Watches reports whether Assess can find an effect of the named setting.
func Watches(name string) bool {
	others := []*setting.Setting{setting.KeepFlushed, setting.BackupEvery, setting.MinReplicas, setting.MaxLag, setting.MaxClients}
	return MayEvict(name) || slices.Contains(others, setting.Lookup(name))
}

// Assess returns the impact of giving settings new values. The values must be valid, and in the
// form that CONFIG GET shows.
func Assess(h Host, changes map[string]string) Impact {
	a := assessment{Host: h, after: map[string]string{}}
	maps.Copy(a.after, h.Settings)
	maps.Copy(a.after, changes)
	a.checkHostLimit()
	for i := range h.Databases {
		a.checkDatabase(&h.Databases[i])
	}
	a.checkRestorePoints()
	a.checkBackups()
	a.checkAvailability()
	return a.impact
}

type assessment struct {
	Host
	after  map[string]string // the settings after the change
	impact Impact
}

func (a *assessment) addEffect(format string, args ...any) {
	a.impact.Effects = append(a.impact.Effects, fmt.Sprintf(format, args...))
}

func (a *assessment) endanger(d *Database) {
	if !slices.Contains(a.impact.Regions, d.Region) {
		a.impact.Regions = append(a.impact.Regions, d.Region)
	}
}

// numbers returns the values of a numeric setting before and after the change.
func (a *assessment) numbers(row *setting.Setting) (before, after int64) {
	before, _ = strconv.ParseInt(a.Settings[row.Name], 10, 64)
	after, _ = strconv.ParseInt(a.after[row.Name], 10, 64)
	return before, after
}

func (a *assessment) rules(d *Database) (before, after eviction.Rule) {
	return eviction.Settings(a.Settings).Rule(d.Numbers...), eviction.Settings(a.after).Rule(d.Numbers...)
}

// isLowered reports whether a limit becomes stricter. A limit of 0 means no limit.
func isLowered(before, after int64) bool { return after > 0 && (before == 0 || after < before) }

// isFull reports whether so much of a limit is used that the next writes evict keys.
func isFull(used, limit int64) bool { return limit > 0 && used >= limit-limit/16 }

// evictsMore reports whether a new policy may evict keys that the old policy protects.
func evictsMore(before, after eviction.Policy) bool {
	return (after.Takes(true) && !before.Takes(true)) || (after.Takes(false) && !before.Takes(false))
}

// checkHostLimit assesses a change of maxmemory.
func (a *assessment) checkHostLimit() {
	before, after := a.numbers(setting.MaxMemory)
	if !isLowered(before, after) || a.UsedMemory <= a.DataLimit(after) {
		return
	}
	// With a tier, memory is only a cache.
	unbacked := slices.ContainsFunc(a.Databases, func(d Database) bool { return d.Keys > 0 && !d.Backed })
	if !unbacked {
		return
	}
	facts := fmt.Sprintf("The data takes %s, and a maxmemory of %s leaves %s for it.",
		textfmt.Bytes(a.UsedMemory), textfmt.Bytes(after), textfmt.Bytes(a.DataLimit(after)))
	for i := range a.Databases {
		d := &a.Databases[i]
		_, rule := a.rules(d)
		if d.Keys > 0 && !d.Backed && rule.Takes(true) {
			a.endanger(d)
		}
	}
	evicts, percent := len(a.impact.Regions) > 0, 100-100*a.DataLimit(after)/a.UsedMemory
	switch {
	// The primary evicts keys for a replica that is only a little too small. A replica also evicts
	// down to its own limit if it becomes the primary while it is still in sync.
	case a.IsReplica && evicts:
		a.addEffect("%s Either up to %d%% of the data is evicted on all hosts, or this replica refuses writes and stops being in sync.", facts, percent)
	case a.IsReplica:
		a.addEffect("%s This replica refuses writes, and stops being in sync.", facts)
	case evicts:
		a.addEffect("%s Up to %d%% of the data is evicted on all hosts.", facts, percent)
	default:
		a.addEffect("%s No key may be evicted, so writes fail.", facts)
	}
}

// minPlausibleLimit is the limit of a database, in bytes, below which the operator has probably
// forgotten the unit.
const minPlausibleLimit = 64 << 10

// checkDatabase assesses a change of the database's own limit, or of its eviction policy.
func (a *assessment) checkDatabase(d *Database) {
	before, after := a.rules(d)
	name, lowered := textfmt.Region(d.Region), isLowered(before.Limit, after.Limit)
	// The size of a database in a tier is an estimate, so leave a wide margin.
	size := d.size()
	if d.Backed {
		size *= 2
	}
	switch {
	case d.Keys == 0:
	case lowered && size > after.Limit:
		a.addEffect("A limit of %s is too low for %s, which has %s in %s. %s", textfmt.Bytes(after.Limit), name,
			textfmt.Count(int(d.Keys), "key"), textfmt.Bytes(d.size()), shortageText(d, after))
		if after.Takes(true) {
			a.endanger(d)
		}
	case evictsMore(before.Policy, after.Policy) && (isFull(size, after.Limit) || (a.isHostFull() && !d.Backed)):
		a.addEffect("Memory is full, so the policy %s starts to evict keys of %s that %s protects.", after.Policy, name, before.Policy)
		a.endanger(d)
	}
	if lowered && after.Limit < minPlausibleLimit {
		a.addEffect("With a limit of %s, %s can hold almost no keys. A size without a unit, such as mb, is in bytes.", textfmt.Bytes(after.Limit), name)
	}
}

func (a *assessment) isHostFull() bool {
	_, limit := a.numbers(setting.MaxMemory)
	return a.Full || (limit > 0 && isFull(a.UsedMemory, a.DataLimit(limit)))
}

// shortageText says what happens to a database that is larger than the limit of its rule.
func shortageText(d *Database, rule eviction.Rule) string {
	// Assume that all keys have the average size.
	evicted := d.Keys - int64(float64(d.Keys)*float64(rule.Limit)/float64(d.size()))
	switch {
	case !rule.Takes(true):
		return "The policy is noeviction, so writes fail."
	case evicted <= 0:
		return "That size is an estimate, so keys may be evicted from the tier."
	case rule.AllKeys:
		return fmt.Sprintf("About %d of them are evicted on all hosts.", evicted)
	}
	return fmt.Sprintf("About %d of them are evicted on all hosts. If too few keys have a TTL, writes fail instead.", evicted)
}

// checkRestorePoints assesses a change of keep-flushed.
func (a *assessment) checkRestorePoints() {
	before, _ := retention.ParseFlushed(a.Settings[setting.KeepFlushed.Name])
	after, _ := retention.ParseFlushed(a.after[setting.KeepFlushed.Name])
	if after.For >= before.For && after.Max >= before.Max {
		return
	}
	deleted, keptBytes := 0, int64(0)
	for _, p := range a.Points {
		switch {
		case p.Expires.IsZero(): // keep-flushed does not apply to this point
		case a.Now.Sub(p.Time) >= after.For, keptBytes+p.Bytes > after.Max:
			deleted++
		default:
			keptBytes += p.Bytes
		}
	}
	if deleted > 0 {
		a.addEffect("This permanently deletes up to %s that lateral restore lists.", textfmt.Count(deleted, "saved state"))
		a.impact.Irreversible = true
	}
}

// checkBackups assesses a change of backup-every. Both a wrong unit and a forgotten keep= shorten
// the period that the backups cover.
func (a *assessment) checkBackups() {
	before, _ := retention.ParseBackups(a.Settings[setting.BackupEvery.Name])
	after, _ := retention.ParseBackups(a.after[setting.BackupEvery.Name])
	var times []time.Time
	unprotected := 0
	for _, p := range a.Points {
		if p.Kind != archive.Regular || p.Foreign { // Another cluster's backups are never pruned.
			continue
		}
		times = append(times, p.Time)
		if !p.KeepUntil.After(a.Now) {
			unprotected++
		}
	}
	if after.Every == 0 || len(times) == 0 {
		return
	}
	covered := before.Period()
	if before.Every == 0 { // The backups date from before the setting was turned off.
		covered = slices.MaxFunc(times, time.Time.Compare).Sub(slices.MinFunc(times, time.Time.Compare))
	}
	if after.Period() >= covered {
		return
	}
	a.addEffect("Each host keeps its last %s, covering only %s instead of %s. Existing backups stay for the period for which they were made.",
		textfmt.Count(after.Keep, "backup"), periodText(after.Period()), periodText(covered))
	if unprotected > 0 {
		a.addEffect("That period has passed for %s, which the next backups permanently delete.", textfmt.Count(unprotected, "backup"))
	}
}

// periodText spells out the unit of a period, because the operator may have mistaken the unit.
func periodText(d time.Duration) string {
	const day = 24 * time.Hour
	switch {
	case d >= 3*day:
		return textfmt.Count(int(d/day), "day")
	case d >= 3*time.Hour:
		return textfmt.Count(int(d/time.Hour), "hour")
	case d >= 3*time.Minute:
		return textfmt.Count(int(d/time.Minute), "minute")
	}
	return textfmt.Count(int(d/time.Second), "second")
}

// checkAvailability assesses the settings that can lock clients out.
func (a *assessment) checkAvailability() {
	before, after := a.numbers(setting.MinReplicas)
	oldMaxLag, maxLag := a.numbers(setting.MaxLag)
	if oldMaxLag == 0 { // A lag of 0 turns min-replicas-to-write off.
		before = 0
	}
	if after > before && after > int64(a.InSyncReplicas) && maxLag > 0 {
		a.addEffect("All writes fail, because the cluster has %s, and min-replicas-to-write demands %d.", textfmt.Count(a.InSyncReplicas, "in-sync replica"), after)
	}
	before, after = a.numbers(setting.MaxClients)
	if after < before && after <= int64(a.Clients) {
		a.addEffect("This host refuses new clients, because it already has %d.", a.Clients)
	}
}
