// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"lateral/internal/transfer/passthrough"
	"lateral/internal/transfer/respclient"
)

// A Source describes how to connect to the Redis or Valkey server to import from.
type Source struct {
	passthrough.Source
	Master string // if the address is a Sentinel's, the name of its master; may be empty if it has only one
}

// sourceTimeout matches Redis's default repl-timeout. A primary sends a PING every ten seconds.
const sourceTimeout = time.Minute

func (s *Source) failed(err error) error { return fmt.Errorf("%s: %w", s.Address, err) }

// dial connects and authenticates. Canceling ctx closes the connection, until the caller calls the
// returned function keep.
func (s *Source) dial(ctx context.Context, timeout time.Duration) (_ *respclient.Conn, keep func() bool, err error) {
	raw, err := s.Connect(ctx)
	if err != nil {
		return nil, nil, s.failed(err)
	}
	conn := respclient.New(raw, timeout)
	keep = context.AfterFunc(ctx, conn.Close)
	_, err = conn.Do(s.Greeting()...)
	if err == nil {
		return conn, keep, nil
	}
	keep()
	conn.Close()
	if respclient.Is(err, "NOAUTH") || respclient.Is(err, "WRONGPASS") {
		return nil, nil, &Error{s.failed(err), "name the user in the URL, and give the password by --password-file or $REDISCLI_AUTH"}
	}
	return nil, nil, s.failed(err)
}

// A replicationLink is a connection on which the source sends its replication stream.
type replicationLink struct {
	conn        *respclient.Conn
	replID      string    // the source's replication ID
	offset      int64     // the replication offset received so far
	requestedAt time.Time // when PSYNC was sent, which is before the snapshot began
	full        bool      // a full sync: a snapshot precedes the stream
}

// errNoReplica is wrapped if the source permanently rejects PSYNC.
var errNoReplica = errors.New("the server allows no replica")

// replicate connects to the source as a replica. It asks for the writes after offset in the stream
// identified by replID, or for a full sync if replID is "".
func (s *Source) replicate(ctx context.Context, replID string, offset int64) (*replicationLink, error) {
	conn, keep, err := s.dial(ctx, sourceTimeout)
	if err != nil {
		return nil, err
	}
	defer keep()
	request := []string{"PSYNC", "?", "-1"}
	if replID != "" {
		request = []string{"PSYNC", replID, strconv.FormatInt(offset+1, 10)}
	}
	// Ignore errors from REPLCONF. PSYNC will either fail too, or work without it.
	conn.Do("REPLCONF", "capa", "eof", "capa", "psync2")
	// Without a version, Valkey 9 assumes that this replica cannot load hash field TTLs.
	conn.Do("REPLCONF", "version", "9.0.0")
	l := &replicationLink{conn: conn, replID: replID, offset: offset, requestedAt: time.Now()}
	reply, err := conn.Do(request...)
	if err == nil {
		err = l.accept(strings.Fields(reply.Text))
	}
	if err == nil {
		return l, nil
	}
	conn.Close()
	if respclient.Is(err, "ERR") || respclient.Is(err, "NOPERM") {
		err = fmt.Errorf("%w: %w", errNoReplica, err)
	}
	return nil, s.failed(err)
}

// accept parses the reply to PSYNC.
func (l *replicationLink) accept(words []string) (err error) {
	switch {
	case len(words) == 3 && words[0] == "FULLRESYNC":
		l.replID, l.full = words[1], true
		l.offset, err = strconv.ParseInt(words[2], 10, 64)
		return err
	case len(words) == 0 || words[0] != "CONTINUE" || l.replID == "":
		return respclient.ErrProtocol
	case len(words) > 1: // the replication ID can change after a failover on the source
		l.replID = words[1]
	}
	return nil
}

// markSize is the length of the delimiter that ends a snapshot of unknown size.
const markSize = 40

// receiveSnapshot copies the snapshot of a full sync from l to the writer.
func (j *importJob) receiveSnapshot(ctx context.Context, l *replicationLink, to io.Writer) error {
	defer context.AfterFunc(ctx, l.conn.Close)()
	j.report(Receiving, 0, 0)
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

// A controlConn is a connection to the source for ordinary commands. After a failure it reconnects
// on the next use.
type controlConn struct {
	source *Source
	conn   *respclient.Conn // nil while disconnected
}

const controlTimeout = 30 * time.Second

// pipeline sends requests together and returns their replies. It fails if ctx is canceled
// meanwhile.
func (c *controlConn) pipeline(ctx context.Context, requests ...[]string) (replies []respclient.Reply, err error) {
	if c.conn == nil {
		conn, keep, err := c.source.dial(ctx, controlTimeout)
		if err != nil {
			return nil, err
		}
		keep()
		c.conn = conn
	}
	defer context.AfterFunc(ctx, c.conn.Close)()
	replies, err = c.conn.Pipeline(requests...)
	if err != nil {
		c.close()
		return nil, c.source.failed(err)
	}
	return replies, nil
}

func (c *controlConn) do(ctx context.Context, words ...string) (respclient.Reply, error) {
	replies, err := c.pipeline(ctx, words)
	if err != nil {
		return respclient.Reply{}, err
	}
	if err := replies[0].Err(); err != nil {
		return respclient.Reply{}, c.source.failed(err)
	}
	return replies[0], nil
}

func (c *controlConn) close() {
	if c.conn != nil {
		c.conn.Close()
		c.conn = nil
	}
}

// timeOf converts a reply to TIME to Unix milliseconds.
func timeOf(r respclient.Reply) (ms int64, ok bool) {
	if len(r.Items) != 2 {
		return 0, false
	}
	return 1000*r.Items[0].Int() + r.Items[1].Int()/1000, true
}

// inspect checks what kind of server the source is, and warns if its clock is off.
func (j *importJob) inspect(ctx context.Context, c *controlConn) error {
	before := time.Now().UnixMilli()
	replies, err := c.pipeline(ctx, []string{"INFO"}, []string{"TIME"})
	if err != nil {
		return err
	}
	if err := j.checkRole(c.source.Address, replies[0]); err != nil {
		return err
	}
	const tolerance = 1000
	theirs, known := timeOf(replies[1])
	if known && (theirs < before-tolerance || theirs > time.Now().UnixMilli()+tolerance) {
		j.note("the clocks of the source and this host differ by %v, and so will TTLs", time.Duration(theirs-before)*time.Millisecond)
	}
	return nil
}
