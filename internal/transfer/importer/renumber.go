// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// A DatabaseMap gives some of the source's databases another number on the target. It maps source
// numbers to target numbers, and no target number occurs twice. All other databases keep their
// numbers.
//
// The purpose is to merge several servers into one cluster. An import with a DatabaseMap therefore
// leaves alone the databases that get none of its keys.
type DatabaseMap map[int]int

// ParseDatabaseMap parses pairs of the form FROM:TO, such as "0:1".
func ParseDatabaseMap(pairs []string) (DatabaseMap, error) {
	m := DatabaseMap{}
	for _, pair := range pairs {
		fromText, toText, _ := strings.Cut(pair, ":")
		from, badFrom := strconv.ParseUint(fromText, 10, 31)
		to, badTo := strconv.ParseUint(toText, 10, 31)
		_, repeated := m[int(from)]
		_, taken := m.mappedTo(int(to))
		switch {
		case badFrom != nil, badTo != nil:
			return nil, fmt.Errorf("%.40q is not of the form FROM:TO, such as 0:1", pair)
		case repeated:
			return nil, fmt.Errorf("database %d of the source is mapped twice", from)
		case taken:
			return nil, fmt.Errorf("two databases of the source are mapped to database %d", to)
		}
		m[int(from)] = int(to)
	}
	return m, nil
}

// mappedTo returns the source database that m explicitly maps to a target database.
func (m DatabaseMap) mappedTo(target int) (source int, found bool) {
	for from, to := range m {
		if to == target {
			return from, true
		}
	}
	return 0, false
}

// sourceOf returns the source database whose keys are in a target database.
func (m DatabaseMap) sourceOf(target int) int {
	if source, found := m.mappedTo(target); found {
		return source
	}
	return target
}

// targetOf returns the target database for a source database. It fails if the database would keep a
// number that m has given to another database, because their keys would be mixed.
func (m DatabaseMap) targetOf(source int) (int, error) {
	if target, mapped := m[source]; mapped {
		return target, nil
	}
	if other, taken := m.mappedTo(source); taken {
		return source, errorWithRemedy(fmt.Sprintf("give it another number too, with --map-db %d:N", source),
			"the source uses database %d, to which its database %d is mapped", source, other)
	}
	return source, nil
}

// renumber translates the database numbers in a write from the replication stream: the selected
// database, and the destination of MOVE and COPY.
func (m DatabaseMap) renumber(w *streamWrite) (err error) {
	if len(m) == 0 {
		return nil
	}
	w.database, err = m.targetOf(w.database)
	if err != nil {
		// It does not matter which database is selected for a command without keys, such as PUBLISH.
		keys, known := knownKeys(w)
		if known && len(keys) == 0 {
			return nil
		}
		return err
	}
	for i := 2; i < len(w.words) && err == nil; i++ {
		isDestination := (w.name == "MOVE" && i == 2) || (w.name == "COPY" && i > 3 && strings.EqualFold(w.words[i-1], "DB"))
		number, malformed := strconv.Atoi(w.words[i])
		if isDestination && malformed == nil {
			number, err = m.targetOf(number)
			w.words[i] = strconv.Itoa(number)
		}
	}
	return err
}

// prepareMap checks that the service has the target databases of Config.Databases.
func (j *importJob) prepareMap() error {
	for _, number := range slices.Sorted(maps.Values(j.config.Databases)) {
		if err := j.target.ensureDB(number); err != nil {
			return err
		}
	}
	return nil
}

// claimRegion must be called before each write from the replication stream. At the source's first
// write to a region, it fails if the region has other keys, which a second import may have loaded
// at any time. Without that check, the keys of two servers would be mixed without --merge.
func (j *importJob) claimRegion(p dbKey) error {
	t := j.target
	region, _ := t.regionOf(p)
	if t.written[region] {
		return nil
	}
	if err := t.readLayout(); err != nil {
		return err
	}
	present := t.layout.Regions[region]
	if present.Keys > 0 && j.config.Existing != Merge {
		return errorWithRemedy(fmt.Sprintf("add --map-db %d:N", j.config.Databases.sourceOf(p.database)),
			"the source has written %v, and that database has other keys here", p)
	}
	// The region's earlier evictions have removed none of the source's keys.
	t.written[region], t.lost[region] = true, present.Lost
	return nil
}
