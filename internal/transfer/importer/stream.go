// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"bytes"
	"context"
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

// A streamWrite is one command from the replication stream.
type streamWrite struct {
	database int
	name     string // in upper case
	words    []string
}

// A streamUnit is a single command or a whole transaction from the replication stream. It has no
// writes if it is a PING, REPLCONF, PUBLISH or SELECT.
type streamUnit struct {
	writes      []streamWrite
	transaction bool
	size        int64
	end         int64 // the replication offset after the unit
}

// A replicationStream delivers the source's writes as units.
type replicationStream struct {
	// units is closed when the stream has ended. err is set before that.
	units chan streamUnit
	err   error

	replID  string
	backlog *spoolQueue
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// waitingUnits limits how many parsed commands and transactions wait in memory.
const waitingUnits = batchCommands

// newStream starts receiving writes on l, whose snapshot has already been read. It takes ownership
// of l and of file, in which it spools the writes that are not applied yet. database is the
// database selected at the start of the stream.
func newStream(l *replicationLink, file tempFile, database int) *replicationStream {
	ctx, cancel := context.WithCancel(context.Background())
	s := &replicationStream{units: make(chan streamUnit, waitingUnits), replID: l.replID, backlog: newBacklog(file), cancel: cancel}
	context.AfterFunc(ctx, l.conn.Close)
	s.running.Go(func() { s.backlog.end(s.receive(ctx, l)) })
	s.running.Go(func() {
		s.err = s.parse(ctx, l.offset, database)
		close(s.units)
	})
	return s
}

func (s *replicationStream) close() {
	s.cancel()
	s.running.Wait()
	s.backlog.file.discard()
}

const (
	ackInterval   = 250 * time.Millisecond
	receiveBuffer = 64 << 10
)

// receive spools the stream until the connection breaks. It acknowledges what it has received, and not what the
// target has applied, so that a client's WAIT does not wait for the load of the snapshot.
func (s *replicationStream) receive(ctx context.Context, l *replicationLink) error {
	var received atomic.Int64
	received.Store(l.offset)
	isAsked := make(chan struct{}, 1)
	// After a diskless snapshot, the source waits for an ACK before it sends any writes.
	s.running.Go(func() {
		for ctx.Err() == nil {
			l.conn.Send("REPLCONF", "ACK", strconv.FormatInt(received.Load(), 10))
			l.conn.Flush() // an error here also fails the read below
			select {
			case <-isAsked:
			case <-time.After(ackInterval):
			case <-ctx.Done():
			}
		}
	})
	buf := make([]byte, receiveBuffer)
	for {
		n, broken := l.conn.Read(buf)
		received.Add(int64(n))
		// The parser may be far behind, so look for REPLCONF GETACK here. A false match only costs an ACK.
		if bytes.Contains(buf[:n], []byte("GETACK")) {
			sleep.Wake(isAsked)
		}
		if err := s.backlog.append(buf[:n]); err != nil {
			return err
		}
		if broken != nil {
			return errorWithRemedy("see the source's log, and run the command again", "the replication stream has ended: %w", broken)
		}
	}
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
		// The source's subscribers are not Lateral's clients yet, and a message would make a batch wait for a commit.
		case "PING", "REPLCONF", "PUBLISH", "SPUBLISH":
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

// A spoolQueue is a byte queue in a file, for one writer and one reader.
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
	return n, err
}
