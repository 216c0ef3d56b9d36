// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/transfer/respclient"
)

// A streamWrite is one command from the replication stream.
type streamWrite struct {
	database int
	name     string // in upper case
	words    []string
}

// A streamUnit is a single command or a whole transaction from the replication stream. It has no
// writes if it is a PING, REPLCONF or SELECT.
type streamUnit struct {
	writes      []streamWrite
	transaction bool
	size        int64
	end         int64 // the replication offset after the unit
}

// A replicationStream delivers the source's writes as units, and reconnects when the connection
// breaks.
type replicationStream struct {
	// units is closed when the stream cannot continue. err is set before that.
	units chan streamUnit
	err   error

	connected atomic.Bool
	replID    atomic.Value // string: the replication ID of the latest link
	received  atomic.Int64 // the offset received so far
	// applied is the offset up to which the target has the writes. It is acknowledged to the
	// source, so that WAIT on the source also waits for the target.
	applied atomic.Int64

	source  *Source
	backlog *spoolQueue
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// A resync is the error that ends a stream when the source has overrun its backlog. It carries the
// link on which the source is sending a new snapshot.
type resync struct{ *replicationLink }

func (resync) Error() string { return "the source cannot continue" }

// waitingUnits limits how many parsed commands and transactions wait in memory.
const waitingUnits = batchCommands

// newStream starts receiving writes on l, whose snapshot has already been read. It takes ownership
// of l and of file, in which it spools the writes that are not applied yet. database is the
// database selected at the start of the stream.
func newStream(from *Source, l *replicationLink, file tempFile, database int) *replicationStream {
	ctx, cancel := context.WithCancel(context.Background())
	s := &replicationStream{units: make(chan streamUnit, waitingUnits), source: from, backlog: newBacklog(file), cancel: cancel}
	s.applied.Store(l.offset)
	s.replID.Store(l.replID)
	s.connected.Store(true)
	offset := l.offset
	s.running.Go(func() { s.backlog.end(s.receive(ctx, l)) })
	s.running.Go(func() {
		s.err = s.parse(ctx, offset, database)
		close(s.units)
	})
	return s
}

// matchesInfo reports whether the offsets in a reply to INFO refer to this stream. They do not if
// the source has just restarted.
func (s *replicationStream) matchesInfo(info respclient.Reply) bool {
	return info.Field("master_replid") == s.replID.Load()
}

// close stops the stream. If the source has started a new full sync, it returns that link, and
// otherwise nil.
func (s *replicationStream) close() *replicationLink {
	s.cancel()
	s.running.Wait()
	s.backlog.file.discard()
	next, _ := errors.AsType[resync](s.backlog.err)
	return next.replicationLink
}

const (
	ackInterval   = 250 * time.Millisecond
	redialPause   = 500 * time.Millisecond
	receiveBuffer = 64 << 10
)

// receive spools the stream, reconnecting as needed, until the source cannot continue it. A
// connection may break in the middle of a command, because PSYNC resumes at a byte offset.
func (s *replicationStream) receive(ctx context.Context, l *replicationLink) error {
	for {
		if err := s.receiveFrom(ctx, l); err != nil {
			return err
		}
		s.connected.Store(false)
		next, err := s.redial(ctx, l)
		switch {
		case err != nil:
			return err
		case next.full && next.replID == l.replID:
			return resync{next}
		case next.full:
			next.conn.Close()
			return fmt.Errorf("%s has restarted, or has dropped its backlog; the service has its writes up to the loss of the connection", s.source.Address)
		}
		l = next
		s.replID.Store(l.replID)
		s.connected.Store(true)
	}
}

// receiveFrom spools the data from one connection. It returns nil when the connection breaks, and
// an error only if spooling fails.
func (s *replicationStream) receiveFrom(ctx context.Context, l *replicationLink) error {
	ctx, cancel := context.WithCancel(ctx)
	var acknowledging sync.WaitGroup
	defer acknowledging.Wait()
	defer cancel()
	context.AfterFunc(ctx, l.conn.Close)
	// Acknowledge periodically. After a diskless snapshot, the source waits for the first ACK
	// before it sends any writes.
	acknowledging.Go(func() {
		for ctx.Err() == nil {
			l.conn.Send("REPLCONF", "ACK", strconv.FormatInt(s.applied.Load(), 10))
			l.conn.Flush() // an error here also fails the read below
			sleep.For(ctx, ackInterval)
		}
	})
	buf := make([]byte, receiveBuffer)
	for {
		n, broken := l.conn.Read(buf)
		l.offset += int64(n)
		s.received.Store(l.offset)
		err := s.backlog.append(buf[:n])
		if err != nil || broken != nil {
			return err
		}
	}
}

func (s *replicationStream) redial(ctx context.Context, l *replicationLink) (*replicationLink, error) {
	for ctx.Err() == nil {
		next, err := s.source.replicate(ctx, l.replID, l.offset)
		_, hasRemedy := errors.AsType[*Error](err)
		if err == nil || hasRemedy || errors.Is(err, errNoReplica) {
			return next, err
		}
		sleep.For(ctx, redialPause)
	}
	return nil, ctx.Err()
}

// parse reads commands and transactions from the spool file, and sends them to s.units. offset is
// the replication offset at which the file starts.
func (s *replicationStream) parse(ctx context.Context, offset int64, database int) error {
	p := unitParser{in: respclient.NewReader(s.backlog), database: database}
	for {
		u, err := p.next()
		if err != nil {
			return err
		}
		u.end = offset + p.in.Decoded
		select {
		case s.units <- u:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

type unitParser struct {
	in       *respclient.Reader
	database int
}

// maxTransaction bounds the memory for one transaction. It is the most that a Redis server buffers
// for a client by default.
const maxTransaction = 1 << 30

var errStream = fmt.Errorf("the replication stream: %w", respclient.ErrProtocol)

func (p *unitParser) next() (u streamUnit, err error) {
	begin := p.in.Decoded
	for open, complete := false, false; !complete; complete = !open {
		request, err := p.in.Reply()
		if err != nil {
			return u, err
		}
		u.size = p.in.Decoded - begin
		words := request.Texts()
		if len(words) == 0 || u.size > maxTransaction {
			return u, errStream
		}
		switch name := strings.ToUpper(words[0]); name {
		case "PING", "REPLCONF":
		case "MULTI":
			open, u.transaction = true, true
		case "EXEC":
			open = false
		case "SELECT":
			p.database, err = strconv.Atoi(words[len(words)-1])
			if err != nil {
				return u, errStream
			}
		default:
			u.writes = append(u.writes, streamWrite{p.database, name, words})
		}
	}
	return u, nil
}

// A spoolQueue is a byte queue in a file, for one writer and one reader. Once the file is large, it
// is replaced by an empty file when the reader catches up.
type spoolQueue struct {
	file tempFile

	mu            sync.Mutex // guards the file and the fields below
	grown         sync.Cond
	read, written int64
	err           error // set when no more data will be appended
}

func newBacklog(file tempFile) *spoolQueue {
	b := &spoolQueue{file: file}
	b.grown.L = &b.mu
	return b
}

func (b *spoolQueue) append(p []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, err := b.file.WriteAt(p, b.written)
	b.written += int64(n)
	b.grown.Signal()
	return err
}

func (b *spoolQueue) end(why error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.err = why
	b.grown.Signal()
}

// Read blocks until data is available. After the last byte it returns the error passed to end.
func (b *spoolQueue) Read(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.read == b.written && b.err == nil {
		b.grown.Wait()
	}
	if b.read == b.written {
		return 0, b.err
	}
	n, err := b.file.ReadAt(p[:min(int64(len(p)), b.written-b.read)], b.read)
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	b.read += int64(n)
	const worthEmptying = 16 << 20
	if b.read == b.written && b.read >= worthEmptying {
		b.read, b.written = 0, 0
		b.replaceFile()
	}
	return n, err
}

// replaceFile switches to an empty file. Truncating the old file would stall the disk, whereas a
// discarded file is freed gradually. If no file can be created, the old file's space is reused.
func (b *spoolQueue) replaceFile() {
	empty, err := newTempFileIn(filepath.Dir(b.file.Name()))
	if err == nil {
		b.file.discard()
		b.file = empty
	}
}
