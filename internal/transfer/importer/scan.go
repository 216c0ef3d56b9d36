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
)

// copyOnce imports one snapshot of the source. If the source does not allow replicas, it builds the
// snapshot with SCAN and DUMP.
func (j *importJob) copyOnce(ctx context.Context, from *Source) error {
	from, err := j.locate(ctx, from)
	if err != nil {
		return err
	}
	c := &controlConn{source: from}
	defer c.close()
	if err := j.inspect(ctx, c); err != nil {
		return err
	}
	if err := j.compareServer(ctx, c); err != nil {
		return err
	}
	f, err := j.newTempFile()
	if err != nil {
		return err
	}
	defer f.discard()
	l, err := from.replicate(ctx, "", 0)
	if errors.Is(err, errNoReplica) {
		j.note("the source allows no replica, so its keys are read one by one: writes during the copy may be missing")
		c.close() // reconnect, since the connection has been idle
		err = j.scan(ctx, c, f)
	} else if err == nil {
		err = j.receiveSnapshot(ctx, l, f)
		l.conn.Close()
	}
	if err != nil {
		return err
	}
	return j.load(ctx, f.File, j.config.Existing)
}

// scan reads the keys of all databases with SCAN and DUMP, and writes them as an RDB file.
func (j *importJob) scan(ctx context.Context, c *controlConn, to io.Writer) error {
	info, err := c.do(ctx, "INFO", "keyspace")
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

func scanDatabase(ctx context.Context, c *controlConn, database int, f func(*rdb.Entry) error) error {
	// Database 0 comes first and needs no SELECT, which a server with only one database may not
	// support.
	if database != 0 {
		if _, err := c.do(ctx, "SELECT", strconv.Itoa(database)); err != nil {
			return err
		}
	}
	for cursor := "0"; ; {
		page, err := c.do(ctx, "SCAN", cursor, "COUNT", "200")
		if err != nil {
			return err
		}
		if len(page.Items) != 2 {
			return c.source.failed(respclient.ErrProtocol)
		}
		err = dumpKeys(ctx, c, database, page.Items[1].Texts(), f)
		cursor = page.Items[0].Text
		if err != nil || cursor == "0" {
			return err
		}
	}
}

func dumpKeys(ctx context.Context, c *controlConn, database int, keys []string, f func(*rdb.Entry) error) error {
	var requests [][]string
	for _, key := range keys {
		requests = append(requests, []string{"DUMP", key}, []string{"PTTL", key})
	}
	replies, err := c.pipeline(ctx, requests...)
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
