// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/oneserver"
	"lateral/internal/testutil/respconn"
)

// feeds tracks two numbered message streams per host: PUBLISH and keyspace notifications. Unless it is
// disconnected, a subscriber must receive every message acknowledged since it subscribed, once and in
// order.
type feeds struct {
	received atomic.Int64

	mu            sync.Mutex
	sent          map[string]int // by feed, the last number sent, even if unacknowledged
	inDoubt       map[message]bool
	subscriptions map[*subscription]bool
}

type message struct {
	feed   string
	number int
}

// A subscription is one connection of a subscriber.
type subscription struct {
	host   string
	before map[string]int // by feed, the last number sent before the subscription
	last   map[string]int // by feed, the last number received
}

// send calls request with the feed's next sequence number. If request fails, subscribers need not receive that message.
func (f *feeds) send(feed string, request func(number int) error) error {
	f.mu.Lock()
	if f.sent == nil {
		f.sent, f.inDoubt = map[string]int{}, map[message]bool{}
	}
	f.sent[feed]++
	m := message{feed, f.sent[feed]}
	f.mu.Unlock()
	err := request(m.number)
	if err != nil {
		f.mu.Lock()
		f.inDoubt[m] = true
		f.mu.Unlock()
	}
	return err
}

func (f *feeds) open(host string) *subscription {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.subscriptions == nil {
		f.subscriptions = map[*subscription]bool{}
	}
	sub := &subscription{host: host, before: maps.Clone(f.sent), last: map[string]int{}}
	f.subscriptions[sub] = true
	return sub
}

func (f *feeds) close(sub *subscription) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.subscriptions, sub)
}

func (f *feeds) receive(sub *subscription, m message) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.received.Add(1)
	switch {
	case f.inDoubt[m]: // an unacknowledged message may arrive out of order
		return nil
	case m.number <= sub.last[m.feed], m.number > f.sent[m.feed]:
		return oneserver.Wrong("it gets %v after number %d", m, sub.last[m.feed])
	}
	err := f.missing(sub, m.feed, m.number-1)
	sub.last[m.feed] = m.number
	return err
}

// missing returns an error if the subscriber has not received an acknowledged message of the feed with a number up to upTo.
func (f *feeds) missing(sub *subscription, feed string, upTo int) error {
	for n := max(sub.before[feed], sub.last[feed]) + 1; n <= upTo; n++ {
		if !f.inDoubt[message{feed, n}] {
			return oneserver.Wrong("the subscriber on %s is connected, and lacks number %d of %s", sub.host, n, feed)
		}
	}
	return nil
}

// caughtUp checks that no subscriber lacks a message. The publishers must be paused.
func (f *feeds) caughtUp() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for sub := range f.subscriptions {
		for feed, last := range f.sent {
			if err := f.missing(sub, feed, last); err != nil {
				return err
			}
		}
	}
	return nil
}

const keyspacePrefix = "__keyspace@0__:"

// publish sends a numbered message, either with PUBLISH or as the keyspace notification of a SET. The channel or key is FEED:NUMBER.
func (c *client) publish(conn *redis.Client) error {
	ctx := context.Background()
	if c.rnd.IntN(2) == 0 {
		feed := "news-" + c.host.Name
		return c.feeds.send(feed, func(n int) error { return conn.Publish(ctx, fmt.Sprint(feed, ":", n), "set").Err() })
	}
	feed := "note-" + c.host.Name
	return c.feeds.send(feed, func(n int) error { return conn.Set(ctx, fmt.Sprint(feed, ":", n), "", 300*time.Millisecond).Err() })
}

// subscribe listens to all feeds, and connects again whenever it is disconnected.
func (c *client) subscribe() {
	group := c.host.clients
	group.running.Go(func() {
		for group.ctx.Err() == nil {
			err := c.listen(group.ctx)
			c.lastError.Store(err.Error())
			if !c.isExcusable(err) {
				c.fail(err)
				return
			}
			time.Sleep(100 * time.Millisecond)
		}
	})
}

// listen subscribes and checks messages until the connection fails. It avoids go-redis, which would reconnect silently.
func (c *client) listen(ctx context.Context) error {
	conn, err := c.host.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	in := bufio.NewReader(conn)
	for _, request := range []string{"AUTH " + jobsUser + " " + jobsPassword, "PSUBSCRIBE news-*", "PSUBSCRIBE " + keyspacePrefix + "note-*"} {
		if _, err := io.WriteString(conn, request+"\r\n"); err != nil {
			return err
		}
		if err := awaitConfirmation(in); err != nil {
			return err
		}
	}
	sub := c.feeds.open(c.host.Name)
	defer c.feeds.close(sub)
	for err == nil {
		err = c.receive(in, sub)
	}
	return err
}

// awaitConfirmation reads the reply to a request, skipping messages of earlier subscriptions.
func awaitConfirmation(in *bufio.Reader) error {
	reply, err := respconn.Read(in)
	for err == nil && isMessage(reply) {
		reply, err = respconn.Read(in)
	}
	if err == nil && reply.Type == '-' {
		return refusal(reply.Text)
	}
	return err
}

func isMessage(r respconn.Reply) bool { return len(r.Items) == 4 && r.Items[0].Text == "pmessage" }

func (c *client) receive(in *bufio.Reader, sub *subscription) error {
	reply, err := respconn.Read(in)
	switch {
	case err != nil:
		return err
	case !isMessage(reply):
		return oneserver.Wrong("it gets %s", reply)
	case reply.Items[3].Text != "set": // ignore the expire and expired notifications
		return nil
	}
	feed, digits, _ := strings.Cut(strings.TrimPrefix(reply.Items[2].Text, keyspacePrefix), ":")
	number, _ := strconv.Atoi(digits) // a parse error gives 0, which feeds.receive rejects
	c.successes.Add(1)
	return c.feeds.receive(sub, message{feed, number})
}
