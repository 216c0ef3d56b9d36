// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/textfmt"
)

const (
	bufferSize = 16 << 10
	// loginTimeout is how long a client may take to log in.
	loginTimeout = 10 * time.Second
	// contactTimeout is how long a request waits while this host is not in contact with its cluster.
	contactTimeout = 4 * time.Second
	// closeTimeout is how long the source may take to close a connection after a hang-up, and how long a
	// client may take to close its side afterwards.
	closeTimeout = 2 * time.Second
)

// A relay passes the requests of one client to the source, and the replies back.
//
// It finds where each request ends, but does not parse replies. To learn that all requests have been
// answered, it sends QUIT, which the source accepts in every state of a connection.
type relay struct {
	gate   *Gate
	period *period
	client Client
	in     *bufio.Reader // reads from the client

	source atomic.Pointer[net.Conn] // nil until the relay is connected

	sending sync.Mutex    // held while requests are passed on; guards out
	out     *bufio.Writer // writes to the source
	// hasQuit is set before QUIT is sent. No request is passed on afterwards.
	hasQuit atomic.Bool
}

func newRelay(g *Gate, p *period, c Client) *relay { return &relay{gate: g, period: p, client: c} }

// run relays the connection until the source has closed it.
func (r *relay) run() {
	defer r.gate.remove(r)
	client := r.client.Conn
	r.in = bufio.NewReaderSize(client, bufferSize)
	source, replies, err := r.connect()
	if err != nil {
		return
	}
	defer source.Close()
	defer context.AfterFunc(r.period.over, r.quit)()
	defer context.AfterFunc(r.period.hungUp, func() {
		// Give up on a client that does not read, so that the source's last bytes can be received.
		client.SetWriteDeadline(time.Now().Add(closeTimeout / 2))
		source.SetDeadline(time.Now().Add(closeTimeout))
		closeWrite(source)
	})()
	requestsEnded := make(chan struct{})
	go func() {
		defer close(requestsEnded)
		err := r.passRequests()
		// Closing a socket with unread input would reset it, and drop the replies that are still in transit.
		if err == errQuit {
			io.Copy(io.Discard, r.in)
		}
		closeWrite(source)
	}()
	if err := r.passReplies(source, replies); errors.Is(err, os.ErrDeadlineExceeded) {
		r.gate.unanswered.Store(true)
	}
	r.gate.remove(r)
	r.hasQuit.Store(true)
	source.Close()
	client.SetDeadline(time.Now().Add(closeTimeout))
	closeWrite(client)
	<-requestsEnded
}

// closeWrite closes the sending side of a connection.
func closeWrite(conn net.Conn) {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
	} else {
		conn.Close()
	}
}

// connect admits the client, and then connects it to the source. The source's replies must be read from the
// returned reader.
func (r *relay) connect() (source net.Conn, replies *bufio.Reader, err error) {
	client := r.client.Conn
	login, err := r.admit()
	if err != nil {
		return nil, nil, err
	}
	r.gate.dials.Add(1)
	source, err = r.gate.config.Connect(&r.period.Source, r.period.hungUp)
	if r.period.hungUp.Err() != nil && err != nil {
		return nil, nil, err
	}
	if err != nil {
		client.SetDeadline(time.Now().Add(closeTimeout))
		io.WriteString(client, "-LOADING an import is not finished, and its source cannot be reached: "+textfmt.Escape(err.Error())+"\r\n")
		closeWrite(client)
		io.Copy(io.Discard, r.in)
		return nil, nil, err
	}
	r.source.Store(&source)
	r.out, replies = bufio.NewWriterSize(source, bufferSize), bufio.NewReaderSize(source, bufferSize)
	if login != nil {
		err = r.logInAtSource(source, replies, login)
	}
	if err != nil {
		source.Close()
	}
	return source, replies, err
}

var errQuit = errors.New("the relay passes no more requests")

// passRequests passes the client's requests to the source, until the client closes its connection or the relay quits.
func (r *relay) passRequests() error {
	for {
		if _, err := r.in.Peek(1); err != nil {
			return err
		}
		if err := r.passArrived(); err != nil {
			return err
		}
	}
}

// passArrived passes on all requests that have begun to arrive. QUIT cannot come between them, so a pipeline is
// normally run either completely or not at all. That matters because clients repeat a whole pipeline.
func (r *relay) passArrived() error {
	if !r.awaitContact() {
		r.quit()
	}
	r.sending.Lock()
	defer r.sending.Unlock()
	if r.hasQuit.Load() {
		return errQuit
	}
	for r.in.Buffered() > 0 {
		words, err := readRequest(r.in, r.out)
		if err != nil {
			r.out.Flush()
			return err
		}
		if words != nil {
			words, _ = r.translate(words) // the source answers a login that Lateral refuses
			writeRequest(r.out, words)
		}
	}
	return r.out.Flush()
}

// awaitContact reports whether a request may be passed on. A host that has lost contact with its cluster
// might not know that the other hosts have switched.
func (r *relay) awaitContact() bool {
	inContact := r.gate.config.InContact
	if !inContact() {
		ctx, cancel := context.WithTimeout(r.period.over, contactTimeout)
		defer cancel()
		return await(ctx, inContact) && r.period.over.Err() == nil
	}
	return r.period.over.Err() == nil
}

// quit asks the source to close the connection once it has answered the requests that it has received.
func (r *relay) quit() {
	r.sending.Lock()
	defer r.sending.Unlock()
	if !r.hasQuit.Swap(true) {
		writeRequest(r.out, []string{"QUIT"})
		r.out.Flush() // an error also ends passReplies
	}
}

const quitReply = "+OK\r\n"

// passReplies passes the source's replies to the client, until the source closes the connection. It leaves out
// the reply to the relay's QUIT, which the client would take for the acknowledgement of its next request.
func (r *relay) passReplies(source net.Conn, replies io.Reader) error {
	var client io.Writer = r.client.Conn
	buffer, held := make([]byte, bufferSize), 0
	for {
		n, ended := replies.Read(buffer[held:])
		received := buffer[:held+n]
		// After QUIT, hold back the last bytes until it is known whether they end the connection.
		held = 0
		if r.hasQuit.Load() {
			held = min(len(received), len(quitReply))
		}
		if ended != nil && string(received[len(received)-held:]) != quitReply {
			held = 0
		}
		if passed := received[:len(received)-held]; len(passed) > 0 {
			// If the client is gone, keep reading, because the source may still be running its requests.
			if _, err := client.Write(passed); err != nil {
				client = io.Discard
				closeWrite(source)
			}
		}
		if ended != nil {
			return ended
		}
		copy(buffer, received[len(received)-held:])
	}
}
