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
	"lateral/internal/transfer/rdb"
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

	// unanswered lists the keys of the requests whose replies have not been read. bytes is the
	// total size of these requests.
	unanswered []dbKey
	bytes      int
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
	// An upgraded package may not have been restarted yet. Its service would ignore options of a load.
	if !t.layout.KeysOnly {
		return errorWithRemedy("restart it", "the service runs a release that is too old for this command")
	}
	for name, r := range t.layout.Regions {
		if _, seen := t.lost[name]; !seen {
			t.lost[name] = r.Lost
		}
		t.hasDisk = t.hasDisk || r.HasDisk
	}
	return nil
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

// store queues a request that writes e, replacing any existing key. An error may be reported only
// by a later call, or by awaitReplies.
func (t *target) store(e *rdb.Entry) error {
	deadline := strconv.FormatInt(e.Expires, 10)
	p := dbKey{e.Database, e.Key}
	switch {
	case e.Kind == rdb.String && e.Expires == 0:
		return t.send(p, "SET", e.Key, e.Text)
	case e.Kind == rdb.String:
		return t.send(p, "SET", e.Key, e.Text, "PXAT", deadline)
	}
	payload, err := rdb.Payload(&e.Value, rdb.Redis74)
	if err != nil {
		return err
	}
	return t.send(p, "RESTORE", e.Key, deadline, string(payload), "REPLACE", "ABSTTL")
}

// remove queues a request that deletes a key. An error may be reported only by a later call, or by
// awaitReplies.
func (t *target) remove(p dbKey) error { return t.send(p, "DEL", p.key) }

func (t *target) send(p dbKey, words ...string) error {
	if p.database != t.selected || len(t.unanswered) >= batchCommands || t.bytes >= batchBytes {
		if err := t.awaitReplies(); err != nil {
			return err
		}
		if err := t.selectDB(p.database); err != nil {
			return err
		}
	}
	t.changed = true
	t.conn.Send(words...)
	t.unanswered = append(t.unanswered, p)
	for _, word := range words {
		t.bytes += len(word)
	}
	return nil
}

const raiseLimitsRemedy = "raise the region's MaxObjects or MaxBytes, or the service's --maxmemory"

// awaitReplies sends the queued requests, and checks their replies.
func (t *target) awaitReplies() error {
	if len(t.unanswered) == 0 {
		return nil
	}
	if err := t.conn.Flush(); err != nil {
		return serviceError(err)
	}
	for _, p := range t.unanswered {
		reply, err := t.conn.Reply()
		if err != nil {
			return serviceError(err)
		}
		refusal := reply.Err()
		if respclient.Is(refusal, "OOM") {
			return errorWithRemedy(raiseLimitsRemedy, "the service has no free memory for %v: %w", p, refusal)
		}
		if refusal != nil {
			return fmt.Errorf("the service refuses %v: %w", p, refusal)
		}
	}
	t.unanswered, t.bytes = t.unanswered[:0], 0
	return t.pollEvictions()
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
				return errorWithRemedy(raiseLimitsRemedy, "%s is full, and has evicted keys: %d", textfmt.Region(name), r.Lost-t.lost[name])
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
		for _, key := range page.Items[1].Texts() {
			p := dbKey{t.selected, key}
			if !chosen(p) {
				continue
			}
			if err := t.remove(p); err != nil {
				return err
			}
		}
		cursor = page.Items[0].Text
		err = t.awaitReplies()
		if err != nil || cursor == "0" {
			return err
		}
	}
}
