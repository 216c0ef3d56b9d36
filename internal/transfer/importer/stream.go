// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/transfer/respclient"
)

// A streamWrite is a command of the replication stream.
type streamWrite struct {
	database int
	name     string // in upper case
	words    []string
}

// A streamUnit is a command or a transaction of the stream. It has no writes if it only keeps the connection alive.
type streamUnit struct {
	writes      []streamWrite
	transaction bool
	size        int64
	end         int64 // the offset after it
}

// A replicationStream delivers the writes of a source, whatever happens to the connection.
type replicationStream struct {
	// units is closed when the source cannot continue, and err is set before that.
	units chan streamUnit
	err   error

	connected atomic.Bool
	replID    atomic.Value // the string of the latest link
	received  atomic.Int64 // an offset
	applied   atomic.Int64 // the offset that the source is sent, so that its WAIT covers the target

	source  *Source
	backlog *spoolQueue
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// A resync ends a stream if the source has overrun its backlog, and begins a new snapshot.
type resync struct{ *replicationLink }

func (resync) Error() string { return "the source cannot continue" }

// waitingUnits bounds the units in memory.
const waitingUnits = batchCommands

// newStream takes over a link after its snapshot, and a file for what is not applied yet. The first write
// is for a database.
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

// matchesInfo reports whether a reply of INFO has offsets of this stream. The source may have just restarted.
func (s *replicationStream) matchesInfo(info respclient.Reply) bool {
	return info.Field("master_replid") == s.replID.Load()
}

// close returns the link of a new snapshot, if the source has begun one.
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

// receive fills the backlog until the source cannot continue. Offsets count bytes, so a connection may break
// within a command.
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
			return errorWithRemedy(startOverRemedy,
				"%s has restarted, or has dropped its backlog; the service has its writes up to the loss of the connection", s.source.Address)
		}
		l = next
		s.replID.Store(l.replID)
		s.connected.Store(true)
	}
}

// receiveFrom returns nil when the connection has broken.
func (s *replicationStream) receiveFrom(ctx context.Context, l *replicationLink) error {
	ctx, cancel := context.WithCancel(ctx)
	var acknowledging sync.WaitGroup
	defer acknowledging.Wait()
	defer cancel()
	context.AfterFunc(ctx, l.conn.Close)
	acknowledging.Go(func() { // a source that has sent its snapshot without a file waits for the first
		for ctx.Err() == nil {
			l.conn.Send("REPLCONF", "ACK", strconv.FormatInt(s.applied.Load(), 10))
			l.conn.Flush() // the read fails too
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

// parse turns the backlog, which begins at an offset, into units.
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

// maxTransaction bounds the memory of one, at the most that a server buffers for a client by default.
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

// A spoolQueue is a queue of bytes in a file, for one writer and one reader. The file is emptied whenever the
// reader has caught up.
type spoolQueue struct {
	file tempFile

	mu            sync.Mutex // guards the file and the fields below
	grown         sync.Cond
	read, written int64
	err           error // why nothing more comes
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

// Read waits for bytes. It returns the reason of the end after the last.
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
		b.file.Truncate(0) // if that fails, the space is reused
	}
	return n, err
}
