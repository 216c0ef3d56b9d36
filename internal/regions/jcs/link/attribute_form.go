// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"time"

	"lateral/internal/base/javaser"
	"lateral/internal/cluster/jcs"
	"lateral/internal/cluster/netconn"
)

// Stock JCS 1.3 and Open-Xchange's build of it cannot read each other's ElementAttributes (see
// jcs.Attributes.Atomic). Their datagrams and removals are identical, so a node may never reveal
// which build it runs. A put in the wrong form would close the connection, and the changes behind
// the put would be lost. So before the first put on each connection, the form is tested with a get
// request that carries attributes.

// An attributeForm is one of the two serialized forms of the class ElementAttributes: that of stock
// JCS, or that of Open-Xchange's build of JCS 1.3.
type attributeForm uint8

const (
	unknownForm attributeForm = iota
	stockForm
	atomicForm
)

func formOf(a *jcs.Attributes) attributeForm {
	if a.Atomic {
		return atomicForm
	}
	return stockForm
}

const (
	// formProbeKey is the key of the get request that tests which serialized form of
	// ElementAttributes a node can read. No cache is expected to hold it.
	formProbeKey = "lateral?attributes"
	// replyProbeTime limits the test of a node's ElementAttributes format when that node is waiting
	// for a reply. JCS 1.3 waits for one second.
	replyProbeTime = 500 * time.Millisecond
)

// attributeForm returns the serialized form of ElementAttributes that the peer can read. It tests
// this once per connection, with a get request in the given region. If the test is inconclusive, it
// returns the likeliest form.
func (p *peer) attributeForm(ctx context.Context, region string) attributeForm {
	p.mu.Lock()
	g, form, tested := p.gen, p.form, p.formTested
	p.mu.Unlock()
	// only JCS 1.3 has two forms, and a listen-only Lateral node reads both
	if g.Family != jcs.JCS13.Family || jcs.IsObserver(p.id()) {
		return stockForm
	}
	if tested {
		return form
	}
	// A node logs an exception for a form that it cannot read, so start with the likelier one.
	if form == unknownForm {
		form = p.l.formSentBy(p)
	}
	candidates := []attributeForm{stockForm, atomicForm}
	if form == atomicForm {
		candidates = []attributeForm{atomicForm, stockForm}
	}
	for _, candidate := range candidates {
		attr := &jcs.Attributes{Eternal: true, Atomic: candidate == atomicForm}
		reads, err := p.deserializes(ctx, g, jcs.Element{Region: region, Key: &javaser.String{S: formProbeKey}, Attr: attr})
		if err != nil {
			break
		}
		if reads {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.form, p.formTested = candidate, true
			return candidate
		}
	}
	return candidates[0]
}

// formSentBy returns the form of ElementAttributes in the puts that have arrived from a peer's
// host, or unknownForm.
func (l *Links) formSentBy(p *peer) attributeForm {
	for _, in := range l.inboundConns() {
		if form := in.sentForm(); form != unknownForm && netconn.RemoteIP(in.conn) == p.host() {
			return form
		}
	}
	return unknownForm
}

func (in *inboundConn) sentForm() attributeForm {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.form
}

// replyForm returns the serialized form of ElementAttributes to use in the reply to request m. It
// is the form that earlier puts on this connection had. If there were none, it is the form of a
// peer on the same host, since requests do not identify their sender.
func (in *inboundConn) replyForm(m *jcs.Message) attributeForm {
	if m.Gen.Family != jcs.JCS13.Family {
		return stockForm
	}
	if form := in.sentForm(); form != unknownForm {
		return form
	}
	ctx, cancel := context.WithTimeout(context.Background(), replyProbeTime)
	defer cancel()
	for _, p := range in.l.receivers(m.Region) {
		if p.connected() && p.generation().Family == m.Gen.Family && p.host() == netconn.RemoteIP(in.conn) {
			return p.attributeForm(ctx, m.Region)
		}
	}
	return stockForm
}

// putForm returns the serialized form of ElementAttributes for this session's puts. It tests the
// peer only at the first put, even if the test is inconclusive, because repeating it would delay
// every put.
func (s *session) putForm(ctx context.Context, region string) attributeForm {
	if s.chosenForm == unknownForm {
		ctx, cancel := context.WithTimeout(ctx, s.l.c.AnswerTime)
		defer cancel()
		s.chosenForm = s.attributeForm(ctx, region)
	}
	return s.chosenForm
}
