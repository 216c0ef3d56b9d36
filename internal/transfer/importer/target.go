// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"encoding/json"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/textfmt"
	"lateral/internal/transfer/backup"
	"lateral/internal/transfer/respclient"
)

// A target is the connection to the Lateral service that receives the keys.
type target struct {
	conn     *respclient.Conn
	selected int // the selected database, or -1 if unknown
	changed  bool
	mayEvict bool
	note     func(format string, args ...any)
	// written holds the regions that have received keys from a followed source. It is nil for other
	// imports, which are then held responsible for the evictions in all regions.
	written map[string]bool

	layout       backup.Layout
	layoutReadAt time.Time
	lost         map[string]uint64 // each region's eviction count (Region.Lost) when it was first seen
	hasDisk      bool
}

// A dbKey is a key together with its database number.
type dbKey struct {
	database int
	key      string
}

func (p dbKey) String() string { return fmt.Sprintf("key %.100q of database %d", p.key, p.database) }

const (
	// targetTimeout is longer than a command can wait for an election or for another import.
	targetTimeout = 10 * time.Minute
	// A batch must be small enough that the socket and the service can buffer its replies while it
	// is still being sent.
	batchCommands = 512
	batchBytes    = 4 << 20
	// lossInterval is how often the target is checked for evictions.
	lossInterval = 500 * time.Millisecond
)

func newTarget(conn net.Conn) *target {
	return &target{conn: respclient.New(conn, targetTimeout), lost: map[string]uint64{}}
}

func serviceError(err error) error { return fmt.Errorf("the service: %w", err) }

func (t *target) do(words ...string) (respclient.Reply, error) {
	reply, err := t.conn.Do(words...)
	if err != nil {
		return reply, serviceError(err)
	}
	return reply, nil
}

func (t *target) readLayout() error {
	reply, err := t.do("LATERAL.LAYOUT")
	if err != nil {
		return err
	}
	t.layout, t.layoutReadAt = backup.Layout{}, time.Now()
	if err := json.Unmarshal([]byte(reply.Text), &t.layout); err != nil {
		return serviceError(err)
	}
	for name, r := range t.layout.Regions {
		if _, seen := t.lost[name]; !seen {
			t.lost[name] = r.Lost
		}
		t.hasDisk = t.hasDisk || r.HasDisk
	}
	return nil
}

// countKeys returns the number of keys that the target had when its layout was read.
func (t *target) countKeys() (keys int) {
	for _, r := range t.layout.Regions {
		keys += r.Keys
	}
	return keys
}

// selectDB selects a database. All earlier replies must have been read.
func (t *target) selectDB(database int) error {
	if t.selected == database {
		return nil
	}
	t.selected = -1
	_, err := t.do("SELECT", strconv.Itoa(database))
	if respclient.Is(err, "ERR DB index") {
		return errorWithRemedy(fmt.Sprintf("give a region RespMap=%d", database), "the service has no database %d", database)
	}
	if err == nil {
		t.selected = database
	}
	return err
}

// ensureDB makes sure that t.layout includes the database, by selecting it and reading the layout
// again if necessary.
func (t *target) ensureDB(database int) error {
	if t.layout.Databases[database] != "" {
		return nil
	}
	if err := t.selectDB(database); err != nil {
		return err
	}
	return t.readLayout()
}

// regionOf returns the region that stores a key, and the key's mapped prefix or "". ensureDB must
// have been called for the key's database.
func (t *target) regionOf(p dbKey) (region, prefix string) {
	for _, mapped := range t.layout.Prefixes {
		if strings.HasPrefix(p.key, string(mapped.Text)) {
			return mapped.Region, string(mapped.Text)
		}
	}
	return t.layout.Databases[p.database], ""
}

const raiseLimitsRemedy = "raise the limit: maxmemory, maxmemory-dbN, or a region's MaxObjects or MaxBytes"

// refusedKey returns the error for a key that the target has refused to store or remove.
func refusedKey(p dbKey, refusal error) error {
	if respclient.Is(refusal, "OOM") {
		return errorWithRemedy(raiseLimitsRemedy, "the service has no free memory for %v: %w", p, refusal)
	}
	return fmt.Errorf("the service refuses %v: %w", p, refusal)
}

// pollEvictions calls checkEvictions at most once per lossInterval, or on every call if a region
// has a disk tier.
func (t *target) pollEvictions() error {
	if !t.hasDisk && time.Since(t.layoutReadAt) < lossInterval {
		return nil
	}
	return t.checkEvictions()
}

// checkEvictions returns an error if a region that the import writes to has evicted keys since the
// import began, unless evictions are allowed. It also waits until the disk tiers' write queues are
// short, because a full queue drops keys.
func (t *target) checkEvictions() error {
	const shortQueue, pause = batchCommands / 2, 2 * time.Millisecond
	for began := time.Now(); ; time.Sleep(pause) {
		if err := t.readLayout(); err != nil {
			return err
		}
		queued := 0
		for name, r := range t.layout.Regions {
			switch {
			case r.Lost <= t.lost[name], t.mayEvict:
			// The region may be another server's cache, for which evictions are normal.
			case t.written != nil && !t.written[name]:
				t.note("%s evicts keys, but holds none from this import", textfmt.Region(name))
			default:
				return errorWithRemedy(raiseLimitsRemedy+"; for a cache, add --evict", "%s is full, and has evicted keys: %d", textfmt.Region(name), r.Lost-t.lost[name])
			}
			queued = max(queued, r.Queued)
		}
		if queued <= shortQueue || time.Since(began) > targetTimeout {
			return nil
		}
	}
}

func (t *target) flushAll() error {
	t.changed = true
	_, err := t.do("FLUSHALL")
	return err
}

// removeWhere removes the keys of the selected database for which chosen returns true.
func (t *target) removeWhere(chosen func(dbKey) bool) error {
	for cursor := "0"; ; {
		page, err := t.do("SCAN", cursor, "COUNT", "1000")
		if err != nil {
			return err
		}
		line := pipeline{target: t}
		for _, key := range page.Items[1].Texts() {
			if chosen(dbKey{t.selected, key}) {
				line.add("DEL", key)
			}
		}
		t.changed = true
		replies, err := line.run()
		if err == nil {
			err = respclient.Reply{Items: replies}.Err()
		}
		cursor = page.Items[0].Text
		if err != nil || cursor == "0" {
			return err
		}
	}
}
