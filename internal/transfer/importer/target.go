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

// A target is the service that gets the keys.
type target struct {
	conn     *respclient.Conn
	selected int // -1: not known
	changed  bool
	mayEvict bool

	layout       backup.Layout
	layoutReadAt time.Time         // when the layout was
	lost         map[string]uint64 // by region: Region.Lost when it was first seen
	hasDisk      bool

	// The stores that have been sent and not answered, and the size of their values.
	unanswered []dbKey
	bytes      int
}

// A dbKey is a key of a database.
type dbKey struct {
	database int
	key      string
}

func (p dbKey) String() string { return fmt.Sprintf("key %.100q of database %d", p.key, p.database) }

const (
	// targetTimeout outlasts the waits of a command for an election or for another import.
	targetTimeout = 10 * time.Minute
	// A batch is small enough for the socket and the service to hold its replies while it is being sent.
	batchCommands = 512
	batchBytes    = 4 << 20
	// lossInterval is how often evictions are looked for.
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

// selectDB selects a database. No request may be unanswered.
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

// ensureDB makes sure that the layout has a database.
func (t *target) ensureDB(database int) error {
	if t.layout.Databases[database] != "" {
		return nil
	}
	if err := t.selectDB(database); err != nil {
		return err
	}
	return t.readLayout()
}

// regionOf returns the region of a key of an open database, and its mapped prefix or "".
func (t *target) regionOf(p dbKey) (region, prefix string) {
	for _, mapped := range t.layout.Prefixes {
		if strings.HasPrefix(p.key, string(mapped.Text)) {
			return mapped.Region, string(mapped.Text)
		}
	}
	return t.layout.Databases[p.database], ""
}

// store sends a key, which replaces one of its name. The outcome may be left to a later call, or to settle.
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

// remove is store for the absence of a key.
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

// awaitReplies waits for the outcome of the stores.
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
			return errorWithRemedy(raiseLimitsRemedy, "the service has no room for %v: %w", p, refusal)
		}
		if refusal != nil {
			return fmt.Errorf("the service refuses %v: %w", p, refusal)
		}
	}
	t.unanswered, t.bytes = t.unanswered[:0], 0
	return t.pollEvictions()
}

// pollEvictions is checkEvictions as often as a busy import needs it.
func (t *target) pollEvictions() error {
	if !t.hasDisk && time.Since(t.layoutReadAt) < lossInterval {
		return nil
	}
	return t.checkEvictions()
}

// checkEvictions fails if a region has evicted keys since the import began. It first lets the disks catch up,
// since they drop what their queues cannot hold.
func (t *target) checkEvictions() error {
	const shortQueue, pause = batchCommands / 2, 2 * time.Millisecond
	for began := time.Now(); ; time.Sleep(pause) {
		if err := t.readLayout(); err != nil {
			return err
		}
		queued := 0
		for name, r := range t.layout.Regions {
			if r.Lost > t.lost[name] && !t.mayEvict {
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

// removeWhere removes some keys of the selected database.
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
