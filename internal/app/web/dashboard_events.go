// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// Limits on event streams.
const (
	maxStreams         = 16                     // concurrent streams
	streamWriteTimeout = 5 * time.Second        // for one write; slower readers are disconnected
	feedPeriod         = 250 * time.Millisecond // between two batches of the feed
)

// shutdownKey is the context key for a channel that is closed when the server starts to shut down.
type shutdownKey struct{}

// withShutdownSignal returns the base context for requests. It is not cancelled with ctx, so that
// requests in progress can finish during shutdown. Event streams would never finish, so they watch
// the channel under shutdownKey and stop immediately.
func withShutdownSignal(ctx context.Context) context.Context {
	return context.WithValue(context.WithoutCancel(ctx), shutdownKey{}, ctx.Done())
}

// Hello is the first event of a stream.
type Hello struct {
	Writes bool     `json:"writes"` // this reader may make changes
	Feed   []string `json:"feed"`   // the regions whose changes the stream reports
	// More is the number of requested regions that were left out of Feed because there were too
	// many.
	More int `json:"more"`

	History  bool `json:"history,omitempty"`  // the node records a history
	Diagnose bool `json:"diagnose,omitempty"` // the "diagnose" action is available
	Tree     bool `json:"tree,omitempty"`     // the key tree is available, because the Dashboard has a Browser
}

// events serves the server-sent event stream. It sends a View every second, and the changes of the
// regions that are requested with feed=REGION. A bare feed parameter requests all regions.
func (b *dashboardHandler) events(w http.ResponseWriter, r *http.Request) {
	if !b.acquireStream() {
		w.Header().Set("Retry-After", "5")
		writeFailure(w, &Failure{Status: http.StatusServiceUnavailable, Code: "busy", Saw: fmt.Sprintf("%d dashboards are already connected to this service", maxStreams),
			Why: "each dashboard uses memory and a connection", Do: "close a dashboard, or use the dashboard of another service"})
		return
	}
	defer b.releaseStream()
	hello := Hello{Writes: b.mayWrite(r), Feed: []string{}, History: b.History != nil, Diagnose: b.Diagnose != nil}
	hello.Tree = b.Browser != nil
	if q := r.URL.Query(); q.Has("feed") {
		var err error
		if hello.Feed, hello.More, err = b.feedRegions(q["feed"]); err != nil {
			writeError(w, err)
			return
		}
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	fd := newFeed()
	// Deferred calls run in reverse order, so the watchers are cancelled before this waits for
	// them.
	defer fd.wait()
	defer cancel()
	// Subscribe before writing any output, while an error can still be sent as a normal response.
	for _, name := range hello.Feed {
		if err := fd.follow(ctx, b.Watch, name); err != nil {
			writeError(w, err)
			return
		}
	}
	s := &eventStream{w: w, c: http.NewResponseController(w)}
	s.c.SetReadDeadline(time.Time{}) // the usual read deadline would end the stream after a minute
	h := w.Header()
	h.Set("Content-Type", "text/event-stream")
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no")
	if s.send("hello", hello) == nil {
		b.streamEvents(ctx, s, fd)
	}
}

// acquireStream reserves one of the maxStreams streams, and reports whether one was free.
func (d *Dashboard) acquireStream() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.streams == maxStreams {
		return false
	}
	d.streams++
	return true
}

func (d *Dashboard) releaseStream() {
	d.mu.Lock()
	d.streams--
	d.mu.Unlock()
}

// streamEvents writes views and feed batches to s until the reader disconnects or is too slow, or
// the server shuts down.
func (b *dashboardHandler) streamEvents(ctx context.Context, s *eventStream, fd *changeFeed) {
	end, _ := ctx.Value(shutdownKey{}).(<-chan struct{})
	look := time.NewTimer(0)
	defer look.Stop()
	// Without a feed, batch stays nil and never fires.
	var batch <-chan time.Time
	if fd.regions > 0 {
		t := time.NewTicker(feedPeriod)
		defer t.Stop()
		batch = t.C
	}
	sent := 0
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-end:
			return
		case <-batch:
			if events := fd.take(); len(events.Events) > 0 || events.Missed > 0 {
				err = s.send("feed", events)
			}
		case <-look.C:
			// Send each frame only once, and wake up again when the next frame is due.
			var f *viewFrame
			if f, err = b.currentFrame(ctx); err == nil && f.number != sent {
				sent, err = f.number, s.write("view", f.data)
			}
			if f != nil {
				look.Reset(time.Until(f.at.Add(viewInterval)))
			}
		}
		if err != nil {
			return
		}
	}
}

// An eventStream writes server-sent events to one reader.
type eventStream struct {
	w http.ResponseWriter
	c *http.ResponseController
}

func (s *eventStream) send(event string, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return s.write(event, data)
}

// write sends one event and flushes it. data must not contain line breaks, which holds for compact
// JSON.
func (s *eventStream) write(event string, data []byte) error {
	s.c.SetWriteDeadline(time.Now().Add(streamWriteTimeout)) // fails only for the ResponseWriters of tests
	if _, err := fmt.Fprintf(s.w, "event: %s\ndata: %s\n\n", event, data); err != nil {
		return err
	}
	return s.c.Flush()
}
