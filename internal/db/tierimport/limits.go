// SPDX-License-Identifier: Apache-2.0

package tierimport

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/eviction"
	"lateral/internal/storage/store"
)

// Limits are the limits that do not come from the cache.ccf.
type Limits struct {
	Data     int64 // the part of maxmemory that is available for keys; 0 means no limit
	Eviction eviction.Settings
}

// A Refusal says why the node cannot start, and what the operator can do.
type Refusal struct{ Saw, Why, Do string }

func (r *Refusal) Error() string { return r.Saw + "; " + r.Do }

// A usage is the size of some keys.
type usage struct {
	keys   int64
	bytes  int64 // as MaxBytes counts them
	memory int64 // as maxmemory counts them
}

func (u *usage) add(other usage) {
	u.keys, u.bytes, u.memory = u.keys+other.keys, u.bytes+other.bytes, u.memory+other.memory
}

func usageOf(e *cache.Element) usage {
	value, _ := plainValue(e) // a value that cannot be decoded counts with its encoded size
	return usage{1, int64(len(e.Key) + value.Size()), store.EntryWeight(e.Key, &value, e.Attr != nil && !e.Attr.Eternal)}
}

// CheckEstimate returns a Refusal if the keys of the tiers cannot be loaded, judging by their sizes in
// the files. It must be called before Target.
func (im *Import) CheckEstimate(now int64, limits Limits) error {
	var all usage
	adds := false
	for _, region := range slices.Sorted(maps.Keys(im.databases)) {
		d := im.databases[region]
		var sum usage
		inMemory := func(key string) bool { return d.mentions[xxh3.HashString(key)].size.keys > 0 }
		err := d.eachMissing(now, inMemory, func(e *cache.Element) error {
			sum.add(usageOf(e))
			return nil
		})
		if err != nil {
			return err
		}
		missing := sum.keys
		for _, m := range d.mentions {
			sum.add(m.size)
		}
		all.add(sum)
		if missing == 0 {
			continue
		}
		adds = true
		// A backing tier never received the keys that were on disk when it was turned on, and would not
		// receive them now.
		if d.isBacked {
			return im.refuse(fmt.Sprintf("%s has a Valkey tier, which may lack the %d keys that are only in its disk tier", textfmt.Region(region), missing), "")
		}
		if err := im.checkDatabase(region, limits, sum); err != nil {
			return err
		}
	}
	if adds && limits.Data > 0 && all.memory > limits.Data {
		return im.refuseMemory(limits, all.memory)
	}
	return nil
}

// checkDatabase returns a Refusal if a database's own limits do not allow the given keys.
func (im *Import) checkDatabase(region string, limits Limits, u usage) error {
	settings, _ := im.process.CCF.Region(region)
	numbers, _ := im.process.DatabasesOf(region)
	own, counted := limits.Eviction.Rule(numbers...).Limit, u.bytes+u.keys*store.KeyOverhead
	saw := "with the keys of its disk tier, " + textfmt.Region(region) + " has "
	switch {
	case settings.MaxObjects >= 0 && u.keys > int64(settings.MaxObjects):
		return im.refuse(saw+fmt.Sprintf("%d keys, but MaxObjects is %d", u.keys, settings.MaxObjects), "raise or remove MaxObjects")
	case settings.MaxBytes > 0 && u.bytes > settings.MaxBytes:
		return im.refuse(saw+fmt.Sprintf("%d bytes, but MaxBytes is %d", u.bytes, settings.MaxBytes), "raise or remove MaxBytes")
	case own > 0 && counted > own:
		name := eviction.DatabaseLimit + strconv.Itoa(numbers[0])
		return im.refuse(saw+fmt.Sprintf("%d bytes, but %s is %d", counted, name, own), "raise "+name)
	}
	return nil
}

// refuseMemory returns the Refusal for keys that exceed maxmemory. needed is 0 if it is unknown.
func (im *Import) refuseMemory(limits Limits, needed int64) error {
	amount := "more"
	if needed > 0 {
		amount = fmt.Sprintf("about %d MiB", needed>>20+1)
	}
	return im.refuse(fmt.Sprintf("maxmemory leaves %d MiB for keys, but with their disk tiers the databases need %s", limits.Data>>20, amount), "raise maxmemory on every host")
}

// refuse returns a Refusal with the way to get all keys out. remedy, unless it is "", would let them load.
func (im *Import) refuse(saw, remedy string) error {
	if remedy != "" {
		remedy += "; or "
	}
	var files []string
	for _, t := range im.tiers {
		if !t.IsEmpty() {
			files = append(files, t.Path)
		}
	}
	return &Refusal{Saw: saw, Why: "a database has no disk tier any more, so its keys would be lost; nothing has been changed",
		Do: remedy + "stop the service, and write all keys to an RDB file with: " + im.backupCommand() +
			"\nthen move " + strings.Join(files, " and ") + " away, and follow \"Databases with a disk tier\" in upgrade.md"}
}

// backupCommand returns the command that writes the databases and their tiers to an RDB file.
func (im *Import) backupCommand() string {
	absolute := func(path string) string {
		path, _ = filepath.Abs(path)
		return textfmt.ShellQuote(path)
	}
	words := []string{"lateral", "backup", "all-keys.rdb", "--from=" + absolute(im.process.DataDir())}
	for _, t := range im.tiers {
		if word := "--disk-path=" + absolute(t.root.Path); !t.IsEmpty() && !slices.Contains(words, word) {
			words = append(words, word)
		}
	}
	numbers := im.numbers()
	for _, region := range slices.Sorted(maps.Keys(numbers)) {
		if number := strconv.Itoa(numbers[region]); region != ccf.DatabasePrefix+number {
			words = append(words, "--db="+number+"="+textfmt.ShellQuote(region))
		}
	}
	return strings.Join(words, " ")
}

// numbers returns a database number for each region. A region that has none gets the lowest free one.
func (im *Import) numbers() map[string]int {
	numbers := map[string]int{}
	var unnumbered []string
	for _, region := range slices.Sorted(maps.Keys(im.databases)) {
		if own, _ := im.process.DatabasesOf(region); len(own) > 0 {
			numbers[region] = own[0]
		} else {
			unnumbered = append(unnumbered, region)
		}
	}
	for free := 0; len(unnumbered) > 0; free++ {
		if !slices.Contains(slices.Collect(maps.Values(numbers)), free) {
			numbers[unnumbered[0]], unnumbered = free, unnumbered[1:]
		}
	}
	return numbers
}
