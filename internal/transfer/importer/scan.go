// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/transfer/rdb"
	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// copyOnce imports one snapshot of the source. If the source does not allow replicas, it builds the
// snapshot with SCAN and DUMP.
func (j *importJob) copyOnce(ctx context.Context, from *Source) error {
	server, err := j.locate(ctx, from)
	if err != nil {
		return err
	}
	defer server.Close()
	if err := j.compareServer(ctx, server.Conn); err != nil {
		return err
	}
	snapshot, link, err := j.takeSnapshot(ctx, server)
	if err == nil {
		link.conn.Close()
	} else if errors.Is(err, errNoReplica) {
		j.note("the source allows no replica, so its keys are read one by one: writes during the copy may be missing")
		if snapshot, err = j.newTempFile(); err == nil {
			err = j.scan(ctx, server.Conn, snapshot)
		}
	}
	if snapshot.File != nil {
		defer snapshot.discard()
	}
	if err != nil {
		return err
	}
	return j.load(ctx, snapshot.File, j.config.Existing)
}

// scan reads the keys of all databases with SCAN and DUMP, and writes them as an RDB file.
func (j *importJob) scan(ctx context.Context, c *source.Conn, to io.Writer) error {
	info, err := c.Do(ctx, "INFO", "keyspace")
	if err != nil {
		return err
	}
	// Always scan database 0. A server that lists no database is not necessarily empty: it may be a
	// proxy, or be unable to serve keys at all.
	databases := []int{0}
	var done, total int64
	for line := range strings.Lines(info.Text) {
		var database int
		var keys int64
		if n, _ := fmt.Sscanf(line, "db%d:keys=%d", &database, &keys); n == 2 {
			databases = append(databases, database)
			total += keys
		}
	}
	w := rdb.NewWriter(to, rdb.Redis74, time.Now().UnixMilli())
	if err := j.dumpLibraries(ctx, c, w); err != nil {
		return err
	}
	for _, database := range slices.Compact(databases) {
		err := scanDatabase(ctx, c, database, func(e *rdb.Entry) error {
			done++
			j.report(Scanning, done, total)
			return w.Write(e)
		})
		if err != nil {
			return err
		}
	}
	return w.Close()
}

func scanDatabase(ctx context.Context, c *source.Conn, database int, f func(*rdb.Entry) error) error {
	// Database 0 comes first and needs no SELECT, which a server with only one database may not
	// support.
	if database != 0 {
		if _, err := c.Do(ctx, "SELECT", strconv.Itoa(database)); err != nil {
			return err
		}
	}
	for cursor := "0"; ; {
		page, err := c.Do(ctx, "SCAN", cursor, "COUNT", "200")
		if err != nil {
			return err
		}
		if len(page.Items) != 2 {
			return c.Failed(respclient.ErrProtocol)
		}
		err = dumpKeys(ctx, c, database, page.Items[1].Texts(), f)
		cursor = page.Items[0].Text
		if err != nil || cursor == "0" {
			return err
		}
	}
}

func dumpKeys(ctx context.Context, c *source.Conn, database int, keys []string, f func(*rdb.Entry) error) error {
	var requests [][]string
	for _, key := range keys {
		requests = append(requests, []string{"DUMP", key}, []string{"PTTL", key})
	}
	replies, err := c.Pipeline(ctx, requests...)
	if err != nil {
		return err
	}
	now := time.Now().UnixMilli()
	for i, key := range keys {
		e, err := entryOf(dbKey{database, key}, replies[2*i], replies[2*i+1], now)
		if err == nil && e != nil {
			err = f(e)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// entryOf builds an entry from the replies to DUMP and PTTL, which were read at the time now. It
// returns nil if the key does not exist.
func entryOf(p dbKey, payload, ttl respclient.Reply, now int64) (*rdb.Entry, error) {
	const gone = -2
	if err := errors.Join(payload.Err(), ttl.Err()); err != nil {
		return nil, fmt.Errorf("the source does not dump %v: %w", p, err)
	}
	if payload.Null() || ttl.Int() == gone {
		return nil, nil
	}
	value, err := rdb.OpenPayload(borrow.Bytes(payload.Text), rdb.MaxPiece)
	if err != nil {
		return nil, fmt.Errorf("%v: %w", p, err)
	}
	e := &rdb.Entry{Database: p.database, Key: p.key, Value: value}
	if ttl.Int() >= 0 {
		e.Expires = now + ttl.Int()
	}
	return e, nil
}
