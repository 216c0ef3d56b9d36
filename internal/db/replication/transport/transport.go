// SPDX-License-Identifier: Apache-2.0

// Package transport connects a replication.Replicator to a mesh, so that neither package has to
// import the other. It registers the replication frame types, and adapts the mesh's members and
// links to replication.Peer and replication.Link. The package comment of mesh describes the frame
// format.
package transport

import (
	"context"
	"encoding/json"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/db/replication"
	"lateral/internal/storage/changelog"
)

// These frame types are part of the wire format.
const (
	frameReplication mesh.FrameType = 48 // a message of package replication
	frameLog         mesh.FrameType = 52 // a frame of package replica
)

// maxPayload limits the size of a frame. It allows for the largest log record, plus one megabyte.
const maxPayload = changelog.MaxRecord + 1<<20 + 24

// Config holds the fields of replication.Config that the mesh does not supply.
type Config struct {
	Atomic func(open bool)
}

// A layer implements mesh.Layer for a Replicator.
type layer struct {
	mesh       *mesh.Mesh
	replicator *replication.Replicator
	partsOf    func(*mesh.Link) *partAssembler
	linkOf     func(*mesh.Link) *link
}

// Attach creates a Replicator for a mesh that is not running yet. The Replicator runs as a task of
// the mesh. Attach must be called before other protocols subscribe to new links, because the
// Replicator sets the role of each link.
func Attach(m *mesh.Mesh, c Config) *replication.Replicator {
	t, mc := &layer{mesh: m}, m.Config()
	t.replicator = replication.New(replication.Config{
		Node:        mc.Node,
		Name:        m.Name(),
		Silence:     mc.AnswerTimeout(),
		LinkTimeout: mc.LinkTimeout,
		Now:         mc.Now,
		ViewsBegin:  m.ReleaseOrdered,
		HangUps:     new(rawsock.HangUps),
		Refusal:     m.TooOldPeer,
		Running:     func(next time.Duration) { m.Pauses().Note(mc.Now(), next) },
		Atomic:      c.Atomic,
		Logger:      mc.Logger,
	})
	t.partsOf = mesh.PerLink(m, func(*mesh.Link) *partAssembler { return &partAssembler{admit: t.replicator.AdmitMessage} })
	t.linkOf = mesh.PerLink(m, newLink)
	m.SetLayer(t)
	m.Handle(
		mesh.Frame{Type: frameLog, Name: "log", Needs: cache.FullPeer, Limit: maxPayload, Receive: t.receiveLog, Borrowed: true},
		mesh.Frame{Type: frameReplication, Name: "order", Needs: cache.AnyPeer, Limit: maxPayload, Receive: t.receiveMessage, Borrowed: true},
		mesh.Frame{Type: framePart, Name: "part", Needs: cache.FullPeer, Limit: maxPayload, Receive: t.receivePart, Borrowed: true},
	)
	m.On.LinkUp.Add(t.linkUp)
	m.On.LinkDown.Add(func(l *mesh.Link) { t.replicator.Unlinked(l.Member().ID(), t.linkOf(l)) })
	m.On.ProcessEnded.Add(t.replicator.Views.Ended)
	m.AddTask(t.replicator.Run)
	return t.replicator
}

func (t *layer) Hello() json.RawMessage {
	text, _ := json.Marshal(t.replicator.MemberList.Hello()) // marshaling a State cannot fail
	return text
}

func (t *layer) CheckHello(text json.RawMessage) error {
	if _, err := decodeHello(text); err != nil {
		return mesh.ProtocolErrorf("a hello frame with invalid JSON: %.200v", err)
	}
	return nil
}

// decodeHello decodes the replication part of a link's handshake. It returns nil for a peer that
// does not take part in replication.
func decodeHello(text json.RawMessage) (state *replication.State, err error) {
	if text != nil {
		err = json.Unmarshal(text, &state)
	}
	return state, err
}

func (t *layer) linkUp(l *mesh.Link) {
	state, _ := decodeHello(l.LayerHello()) // CheckHello has already validated it
	own := t.linkOf(l)
	l.AddLoop(func(ctx context.Context) { own.sender.run(ctx, &l.Out) })
	l.AddLoop(func(ctx context.Context) { t.applyQueued(ctx, own) })
	t.replicator.Linked(l.Member(), own, state)
	// The peer has a view, so its primary's log decides the content of the databases. Hand them
	// over to replication before the mesh's own sync merges any keys into them.
	if state != nil && state.InView {
		t.mesh.ReleaseOrdered()
	}
}

func (t *layer) BeforeRead(l *mesh.Link, more bool, resume func()) (relieved bool) {
	own := t.linkOf(l)
	if !own.received {
		return false
	}
	own.received = false
	return t.replicator.WorkInLoop(more, resume)
}

func (t *layer) receiveMessage(l *mesh.Link, p *mesh.Payload) error {
	return t.deliver(l, p, t.replicator.ReceiveLent)
}

func (t *layer) deliver(l *mesh.Link, p *mesh.Payload, receive func(from cache.NodeID, message string) error) error {
	t.linkOf(l).received = true
	if err := receive(l.Member().ID(), p.Rest); err != nil {
		return mesh.ProtocolErrorf("order: %v", err)
	}
	return nil
}

// A link implements replication.Link on top of a mesh link.
type link struct {
	*mesh.Link
	sender  partSender
	applier logApplier
	// received is true if the Replicator has received something since the last WorkInLoop. Only the
	// read loop uses it.
	received bool
}

func newLink(l *mesh.Link) *link {
	return &link{Link: l, sender: partSender{wake: make(chan struct{}, 1)}, applier: newApplier()}
}

func (l *link) Send(message []byte, now bool) { l.Out.SendExpress(frameReplication, message, now) }

func (l *link) Hold(message []byte) { l.Out.HoldExpress(frameReplication, message) }

func (l *link) Flush() { l.Out.Flush() }

func (l *link) SendLong(head, body []byte) {
	l.sender.push(longMessage{head, body})
}

func (l *link) Idle() bool { return l.Out.ExpressIdle() }

func (l *link) NewAlarm(ring func()) replication.Alarm { return l.Link.NewAlarm(ring) }
