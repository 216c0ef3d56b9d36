// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"lateral/internal/transfer/respclient"
	"lateral/internal/transfer/source"
)

// sourceTimeout matches Redis's default repl-timeout. A primary sends a PING every ten seconds.
const sourceTimeout = time.Minute

// A replicationLink is a connection on which the source sends a snapshot, and then its replication stream.
type replicationLink struct {
	conn        *respclient.Conn
	replID      string    // the source's replication ID
	offset      int64     // the replication offset of the snapshot
	requestedAt time.Time // when PSYNC was sent, which is before the snapshot began
}

// errNoReplica is wrapped if the source permanently rejects PSYNC.
var errNoReplica = errors.New("the server allows no replica")

// replicate connects to the source as a replica, and asks for a full sync.
func replicate(ctx context.Context, server source.Server) (*replicationLink, error) {
	conn, err := (&source.Conn{Server: server, Timeout: sourceTimeout}).Open(ctx)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, conn.Close)()
	// Ignore errors from REPLCONF. PSYNC will either fail too, or work without it.
	conn.Do("REPLCONF", "capa", "eof", "capa", "psync2")
	// Without a version, Valkey 9 assumes that this replica cannot load hash field TTLs.
	conn.Do("REPLCONF", "version", "9.0.0")
	l := &replicationLink{conn: conn, requestedAt: time.Now()}
	reply, err := conn.Do("PSYNC", "?", "-1")
	if _, malformed := fmt.Sscanf(reply.Text, "FULLRESYNC %s %d", &l.replID, &l.offset); err == nil && malformed == nil {
		return l, nil
	}
	conn.Close()
	if respclient.Is(err, "ERR") || respclient.Is(err, "NOPERM") {
		return nil, errorWithRemedy("allow the user PSYNC and REPLCONF; or "+onceRemedy+", which then reads key by key", "%s: %w: %w", server.Address, errNoReplica, err)
	}
	if ctx.Err() != nil {
		return nil, errInterrupted
	}
	return nil, server.Failed(cmp.Or(err, respclient.ErrProtocol))
}

// takeSnapshot receives a snapshot of the source. The caller must discard the file, and close the link.
func (j *importJob) takeSnapshot(ctx context.Context, from *sourceServer) (tempFile, *replicationLink, error) {
	snapshot, err := j.newTempFile()
	if err != nil {
		return tempFile{}, nil, err
	}
	j.report(Receiving, 0, 0)
	link, err := replicate(ctx, from.Server)
	if err == nil {
		if err = j.receiveSnapshot(ctx, link, snapshot); err == nil {
			return snapshot, link, nil
		}
		link.conn.Close()
	}
	snapshot.discard()
	return tempFile{}, nil, err
}

// markSize is the length of the delimiter that ends a snapshot of unknown size.
const markSize = 40

// receiveSnapshot copies the snapshot of a full sync from l to the writer.
func (j *importJob) receiveSnapshot(ctx context.Context, l *replicationLink, to io.Writer) error {
	defer context.AfterFunc(ctx, l.conn.Close)()
	head, err := l.conn.Line()
	if err == nil {
		err = copySnapshot(l.conn.Reader, head, to, func(done, total int64) { j.report(Receiving, done, total) })
	}
	if ctx.Err() != nil {
		return errInterrupted
	}
	if err != nil {
		return errorWithRemedy("see the source's log, and import again", "the snapshot is incomplete: %w", err)
	}
	return nil
}

// copySnapshot copies a snapshot. head is its header line, either "$LENGTH" or, for diskless
// replication, "$EOF:" and the delimiter that ends the snapshot.
func copySnapshot(from *respclient.Reader, head string, to io.Writer, progress func(done, total int64)) error {
	mark, marked := strings.CutPrefix(head, "$EOF:")
	if marked && len(mark) == markSize {
		return copyUpToMark(from, []byte(mark), to, progress)
	}
	total, err := strconv.ParseInt(strings.TrimPrefix(head, "$"), 10, 64)
	if err != nil || head[0] != '$' {
		return fmt.Errorf("the server sent %.100q", head)
	}
	const piece = 1 << 20
	for done := int64(0); done < total; {
		n, err := io.CopyN(to, from, min(total-done, piece))
		if err != nil {
			return err
		}
		done += n
		progress(done, total)
	}
	return nil
}

func copyUpToMark(from *respclient.Reader, mark []byte, to io.Writer, progress func(done, total int64)) error {
	for done := int64(0); ; progress(done, 0) {
		if _, err := from.Peek(markSize); err != nil {
			return err
		}
		arrived, _ := from.Peek(from.Buffered())
		data, _, found := bytes.Cut(arrived, mark)
		if !found {
			data = arrived[:len(arrived)-markSize+1] // hold back the last bytes, which may be the start of the delimiter
		}
		if _, err := to.Write(data); err != nil {
			return err
		}
		from.Discard(len(data))
		done += int64(len(data))
		if found {
			from.Discard(markSize)
			return nil
		}
	}
}
