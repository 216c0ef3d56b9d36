// SPDX-License-Identifier: Apache-2.0

package passthrough

import (
	"bufio"
	"context"
	"crypto/tls"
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
	// handshakeTimeout is how long a client may take for its TLS handshake.
	handshakeTimeout = 10 * time.Second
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
	if !r.admit() {
		return
	}
	r.gate.relayed.Add(1)
	source, err := r.gate.dial(&r.period.server, r.period.hungUp)
	if err != nil {
		r.gate.relayed.Add(-1)
		r.refuse("LOADING the source of an import cannot be reached: " + textfmt.Escape(err.Error()))
		return
	}
	r.out = bufio.NewWriterSize(source, bufferSize)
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
	if err := r.passReplies(source); errors.Is(err, os.ErrDeadlineExceeded) {
		r.gate.unanswered.Store(true)
	}
	r.gate.relayed.Add(-1)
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

// admit waits for the first request that is meant for the source, and reports whether it may be relayed. Until
// then it answers the health checks of proxies, which the source does not know.
func (r *relay) admit() bool {
	client := r.client.Conn
	if secured, ok := client.(*tls.Conn); ok {
		ctx, cancel := context.WithTimeout(r.period.hungUp, handshakeTimeout)
		defer cancel()
		if secured.HandshakeContext(ctx) != nil {
			return false
		}
	}
	if r.client.Denial != nil && r.period.needsNoLogin.Load() {
		r.refuse(r.client.Denial.Error())
		return false
	}
	defer context.AfterFunc(r.period.over, func() { client.SetReadDeadline(time.Now()) })()
	for {
		words, err := readCheck(r.in)
		if words == nil {
			return err == nil && r.period.over.Err() == nil
		}
		client.SetWriteDeadline(time.Now().Add(closeTimeout))
		if _, err := client.Write(r.client.AnswerCheck(words)); err != nil {
			return false
		}
		client.SetWriteDeadline(time.Time{})
	}
}

// refuse sends an error reply, and waits for the client to close the connection, which would otherwise be reset.
func (r *relay) refuse(reply string) {
	r.gate.remove(r)
	r.client.Conn.SetDeadline(time.Now().Add(closeTimeout))
	io.WriteString(r.client.Conn, "-"+reply+"\r\n")
	closeWrite(r.client.Conn)
	io.Copy(io.Discard, r.in)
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
	if r.period.over.Err() != nil {
		r.quit()
	}
	r.sending.Lock()
	defer r.sending.Unlock()
	if r.hasQuit.Load() {
		return errQuit
	}
	for r.in.Buffered() > 0 {
		if err := copyRequest(r.in, r.out); err != nil {
			r.out.Flush()
			return err
		}
	}
	return r.out.Flush()
}

// quit asks the source to close the connection once it has answered the requests that it has received.
func (r *relay) quit() {
	r.sending.Lock()
	defer r.sending.Unlock()
	if !r.hasQuit.Swap(true) {
		r.out.WriteString("*1\r\n$4\r\nQUIT\r\n")
		r.out.Flush() // an error also ends passReplies
	}
}

const quitReply = "+OK\r\n"

// passReplies passes the source's replies to the client, until the source closes the connection. It leaves out
// the reply to the relay's QUIT, which the client would take for the acknowledgement of its next request.
func (r *relay) passReplies(source net.Conn) error {
	var client io.Writer = r.client.Conn
	buffer, held := make([]byte, bufferSize), 0
	for {
		n, ended := source.Read(buffer[held:])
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
