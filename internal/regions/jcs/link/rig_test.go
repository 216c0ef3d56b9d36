// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"go.uber.org/goleak"

	"lateral/internal/base/cache"
	"lateral/internal/base/javaser"
	"lateral/internal/cluster/converge"
	"lateral/internal/cluster/jcs"
	"lateral/internal/regions/region"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/lab"
)

func TestMain(m *testing.M) {
	lab.OverlapWaits()
	goleak.VerifyTestMain(m)
}

const ourID = 0x5eed

// A rig runs the Links under test on loopback, with one region named alpha.
type rig struct {
	*Links
	t     *testing.T
	log   *changelog.Log
	alpha *region.Region
	clock *cache.Clock
	ln    net.Listener
}

func newRig(t *testing.T, change func(c *Config)) *rig {
	r := &rig{t: t, clock: &cache.Clock{Node: 7}}
	c := Config{Requester: ourID, Gen: jcs.JCS3, Receive: true, Filter: true, OpenTime: 5 * time.Second, AnswerTime: 5 * time.Second, Clock: r.clock,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		}}
	c.Fresh = time.Hour // on a slow machine, a stale announcement would cause an unexpected probe message
	c.Log = changelog.New(7, 64<<10)
	gates := region.Filters{UseLateral: true, AllowPut: true, FilterRemoveByHashCode: true}
	var err error
	r.alpha, err = region.New(region.Settings{Name: "alpha", MaxObjects: -1, Attr: cache.DefaultAttributes,
		Auxiliaries: []region.Binding{{Name: "LTCP", Kind: cache.Lateral, Aux: noter{r}, Filters: gates}}}, r.clock, converge.New(1))
	if err != nil {
		t.Fatal(err)
	}
	c.Regions = func() []Region { return []Region{r.alpha} }
	c.Region = func(name string) (Region, bool) { return r.alpha, name == "alpha" }
	if change != nil {
		change(&c)
	}
	r.log = c.Log
	r.Links = New(c)
	if r.ln, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{}, 2)
	go func() { r.Run(ctx); done <- struct{}{} }()
	go func() { r.Accept(ctx, r.ln); done <- struct{}{} }()
	t.Cleanup(func() { stop(); <-done; <-done })
	return r
}

type noter struct{ *rig }

func (n noter) Note(c cache.Change) { n.log.Append(&c) }
func (n noter) Fetch(context.Context, string, string) (cache.Element, bool, error) {
	return cache.Element{}, false, nil
}

// put writes a value as the local application would.
func (r *rig) put(key, value string) {
	r.do(cache.Command{Op: cache.Put, Key: key, Value: cache.Value{Bytes: value}})
}

func (r *rig) do(c cache.Command) {
	r.t.Helper()
	if _, err := r.alpha.Apply(time.Now().UnixMilli(), c); err != nil {
		r.t.Fatal(err)
	}
}

// value returns the value of a key, "" if there is none.
func (r *rig) value(key string) string {
	e, _ := r.alpha.Get(time.Now().UnixMilli(), key)
	return e.Value.Bytes
}

// await polls f until it returns true, and fails the test after 20 s.
func await(t *testing.T, what string, f func() bool) {
	t.Helper()
	for end := time.Now().Add(20 * time.Second); !f(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within 20 s: %s", what)
		}
	}
}

// A dialler is a Java node's connection to this node.
type dialler struct {
	t *testing.T
	net.Conn
	g *jcs.Generation
	w *jcs.Writer
	r *jcs.Replies
}

func (r *rig) dialler(g *jcs.Generation) *dialler {
	r.t.Helper()
	c, err := net.Dial("tcp", r.ln.Addr().String())
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { c.Close() })
	return &dialler{r.t, c, g, jcs.NewWriter(g, jcs.Serializer{}), jcs.NewReplies(c, g.Framed, jcs.Serializer{})}
}

// send writes m to the connection. The region defaults to alpha, and the sender of a change to node
// 99.
func (d *dialler) send(m jcs.Message) {
	d.t.Helper()
	m.Gen = d.g
	if m.Requester == 0 && !m.Op.IsRequest() {
		m.Requester = 99
	}
	if m.Region == "" {
		m.Region = "alpha"
	}
	b, err := d.w.Encode(&m)
	if err != nil {
		d.t.Fatal(err)
	}
	if _, err := d.Write(b); err != nil {
		d.t.Fatal(err)
	}
}

// origins is the base for the creation times of test messages, in Unix milliseconds.
var origins = time.Now().Add(-10 * time.Second).UnixMilli()

// update returns a JCS message that puts a string value, created ms milliseconds after the base
// time origins.
func update(key, value string, ms int64) jcs.Message {
	at := time.UnixMilli(origins + ms)
	return jcs.Message{Op: jcs.Update, Hash: jcs.NoHash, Element: jcs.Element{Key: &javaser.String{S: key}, Value: &javaser.String{S: value},
		Attr: &jcs.Attributes{Eternal: true, Lateral: true, Remote: true, Spool: true, MaxLife: -1, MaxIdle: -1, Created: at, Accessed: at}}}
}

func remove(key javaser.Value) jcs.Message {
	return jcs.Message{Op: jcs.Remove, Hash: jcs.NoHash, Element: jcs.Element{Key: key}}
}

// fence waits until all earlier messages on the connection have been applied, by sending a GET for
// a missing key and reading its reply.
func (d *dialler) fence() {
	d.t.Helper()
	d.send(jcs.Message{Op: jcs.Get, Hash: jcs.NoHash, Element: jcs.Element{Key: &javaser.String{S: "no such key"}}})
	if v := d.reply(); v != nil {
		d.t.Fatalf("GET of a missing key = %v, want null", javaser.Tree(v))
	}
}

func (d *dialler) reply() javaser.Value {
	d.t.Helper()
	d.SetReadDeadline(time.Now().Add(20 * time.Second))
	v, err := d.r.Next()
	if err != nil {
		d.t.Fatal(err)
	}
	return v
}

// A listener is a Java node that this node dials.
type listener struct {
	t  *testing.T
	ln net.Listener
}

func newListener(t *testing.T) *listener {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return &listener{t, ln}
}

func (l *listener) addr() string { return l.ln.Addr().String() }

// down closes the listener. Call up to reopen it on the same port.
func (l *listener) down() { l.ln.Close() }

func (l *listener) up() {
	l.t.Helper()
	ln, err := net.Listen("tcp", l.addr())
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { ln.Close() })
	l.ln = ln
}

// accept returns the next connection and a nil reader, which read initialises on first use.
func (l *listener) accept() (net.Conn, *jcs.Reader) {
	l.t.Helper()
	c, err := l.ln.Accept()
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { c.Close() })
	return c, nil
}

// asked accepts the connection with which Lateral probes what is listening, and acts as a Java
// node. JCS 3 (framed) reads to EOF and closes it, while JCS 1.3 and 2 leave it open.
func (l *listener) asked(framed bool) {
	l.t.Helper()
	c, _ := l.accept()
	if !framed {
		return
	}
	if b, err := io.ReadAll(c); err != nil || string(b) != ProbeFrame {
		l.t.Errorf("the first bytes are %q, %v, want ProbeFrame", b, err)
	}
	c.Close()
}

// read returns the next message on c. If *r is nil, it first creates the reader from the
// connection's first four bytes.
func read(t *testing.T, c net.Conn, r **jcs.Reader) *jcs.Message {
	t.Helper()
	c.SetReadDeadline(time.Now().Add(20 * time.Second))
	if *r == nil {
		head := make([]byte, 4)
		if _, err := io.ReadFull(c, head); err != nil {
			t.Fatal(err)
		}
		*r = jcs.NewReader(c, head, jcs.Serializer{})
	}
	m, err := (*r).Next()
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// silent reports whether c stays open and receives nothing for 50 ms.
func silent(c net.Conn) bool {
	c.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	_, err := c.Read(make([]byte, 1))
	var timeout net.Error
	return errors.As(err, &timeout) && timeout.Timeout()
}

func tree(v javaser.Value) string { return javaser.Tree(v) }
