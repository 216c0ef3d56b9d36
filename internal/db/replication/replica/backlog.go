// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"io"
	"math"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/view"
	"lateral/internal/storage/changelog"
)

// A backlog holds the latest log records between a shutdown and the next start. Its format is:
//
//	position at the end of the records; owner; number of regions, and their names; records; XXH3 of all that (8 bytes)

// positionKey encodes a position for the backlog. It leaves out the epoch, because the same
// position can be expressed in several epochs. It includes the timestamp of the newest write, to
// tell apart different histories of the same length.
func positionKey(p view.Position) (b []byte) {
	for _, n := range []uint64{p.Index, p.Writes, p.Time} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return b
}

// WriteBacklog writes the position of the log. If withRecords is true, it adds the latest records, up
// to the size limit of the log. It writes nothing in the middle of a group or a full sync.
func (l *Log) WriteBacklog(to io.Writer, withRecords bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open || l.partial {
		return nil
	}
	// Release the records that were kept beyond the limit.
	l.records.Pin(math.MaxUint64)
	l.records.Retain(math.MaxUint64, 0)
	cursor, err := l.records.Cursor(l.records.Status().First)
	names := l.records.Names(0)
	b := binary.AppendUvarint(binary.BigEndian.AppendUint64(positionKey(l.end), uint64(l.records.Owner())), uint64(len(names)))
	for _, name := range names {
		b = valuecodec.AppendText(b, name)
	}
	sum := xxh3.New()
	for len(b) > 0 && err == nil {
		sum.Write(b)
		if _, err := to.Write(b); err != nil {
			return err
		}
		if !withRecords {
			break
		}
		b, _, _, err = cursor.Read()
	}
	if err != nil {
		return err
	}
	_, err = to.Write(binary.BigEndian.AppendUint64(nil, sum.Sum64()))
	return err
}

// verifyBacklog returns a backlog without its checksum, or "" if the backlog is damaged.
func verifyBacklog(backlog string) string {
	end := len(backlog) - 8
	if end < 0 || xxh3.HashString(backlog[:end]) != binary.BigEndian.Uint64([]byte(backlog[end:])) {
		return ""
	}
	return backlog[:end]
}

// BacklogWrites returns Position.Writes at the end of a backlog. ok is false if the backlog is
// missing or damaged.
func BacklogWrites(backlog string) (writes uint64, ok bool) {
	in := valuecodec.Reader{Rest: verifyBacklog(backlog)}
	in.Uint64() // the index
	writes = in.Uint64()
	return writes, in.Bad == ""
}

// ReadBacklog restores the records that WriteBacklog wrote. It must be called after Reset. It
// ignores a backlog that is damaged or ends at a different position; an absent host then needs a
// full sync.
func (l *Log) ReadBacklog(backlog string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	rest, fits := strings.CutPrefix(verifyBacklog(backlog), string(positionKey(l.end)))
	if !fits || l.end.Inexact {
		return
	}
	in := valuecodec.Reader{Rest: rest}
	owner := cache.NodeID(in.Uint64())
	var names []string
	for n := in.Uvarint(); n > 0 && in.Bad == ""; n-- {
		names = append(names, strings.Clone(in.TextUpTo(cache.MaxRegion)))
	}
	// Append the records without advancing the position, which already includes them.
	for records := in.Rest; records != ""; {
		c, region, rest, err := changelog.Decode(records, owner, nil)
		if err != nil || region >= uint64(len(names)) {
			l.records.Drop()
			break
		}
		c.Region, records = names[region], rest
		l.records.Append(&c)
	}
	l.offset.Store(l.records.Next() - 1 - l.end.Index)
}
