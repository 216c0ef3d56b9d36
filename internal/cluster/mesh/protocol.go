// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"fmt"

	"lateral/cache"
	"lateral/internal/base/role"
	"lateral/internal/base/valuecodec"
)

// A Frame declares a type of frame.
type Frame struct {
	Type  FrameType
	Name  string
	Limit int // of the payload; 0 is 64 KiB
	Since int // the first protocol version that has it; see Link.Send

	// Needs is the least role of a peer with which the frame is exchanged, in either direction (roles.go).
	Needs role.Role
	// Refuse takes the place of Receive for a peer with a lower role, which may wait for an answer. With nil the
	// frame is dropped.
	Refuse func(*Link, *Payload) error

	// Receive runs in the link's read loop, and must neither block nor keep the Payload. It may keep
	// the strings that it reads. An error ends the link, and so does a payload that was too short.
	Receive func(*Link, *Payload) error
	// Borrowed spares a copy of the frame. Receive must then keep none of the strings.
	Borrowed bool
}

// A frameTable has the registered frames by type.
type frameTable [256]*Frame

// Handle registers frames. It is called before Run, and panics if a type is taken or a row names no role.
func (m *Mesh) Handle(frames ...Frame) {
	for _, f := range frames {
		if old := m.frames[f.Type]; old != nil {
			panic(fmt.Sprintf("mesh: the frames %s and %s both have type %d", old.Name, f.Name, f.Type))
		}
		if f.Needs == 0 {
			panic(fmt.Sprintf("mesh: the frame %s does not say which role it needs", f.Name))
		}
		f.Limit = cmp.Or(f.Limit, maxControl)
		m.frames[f.Type] = &f
	}
}

// Frame returns the declaration of a type, or nil.
func (m *Mesh) Frame(t FrameType) *Frame { return m.frames[t] }

// AddTask has Run run a function in a goroutine, until all links have ended. It is called before Run.
func (m *Mesh) AddTask(task func(context.Context) error) { m.tasks = append(m.tasks, task) }

// Go starts a goroutine that Run waits for. Run must be running.
func (m *Mesh) Go(f func(context.Context)) { m.group.Go(func() error { f(m.work); return nil }) }

// A Payload reads the fields of a frame.
type Payload struct {
	valuecodec.Reader
	Frame *Frame
}

// Err returns an error if a field could not be read.
func (s *Payload) Err() error {
	if s.Bad != "" {
		return ProtocolErrorf("a %s frame that ends in the middle of a field", s.Frame.Name)
	}
	return nil
}

// JSON decodes the rest of the payload.
func (s *Payload) JSON(v any) error { return decodeJSON(s.Frame.Name, []byte(s.Rest), v) }

// An Event calls its subscribers in the order in which they were added.
type Event[T any] []func(T)

// Add subscribes to the event.
func (e *Event[T]) Add(f func(T)) { *e = append(*e, f) }

func (e Event[T]) emit(v T) {
	for _, f := range e {
		f(v)
	}
}

// A Signal is an Event without a value.
type Signal []func()

// Add subscribes to the signal.
func (s *Signal) Add(f func()) { *s = append(*s, f) }

func (s Signal) emit() {
	for _, f := range s {
		f()
	}
}

// Appenders are called by the write loop at each pass, and append the frames that are due.
type Appenders []func(w *Writer, buf []byte) []byte

// Add adds an appender. Outbox.Wake causes a pass.
func (a *Appenders) Add(f func(w *Writer, buf []byte) []byte) { *a = append(*a, f) }

func (a Appenders) appendTo(w *Writer, buf []byte) []byte {
	for _, f := range a {
		buf = f(w, buf)
	}
	return buf
}

// Events are what protocols learn of links and members. No mutex is held, except where stated.
// Those of one link come in the order in which they are listed.
type Events struct {
	// FirstMeeting comes before a member's first link is adopted. That has no Member and no PerLink state yet.
	FirstMeeting Event[*Link]
	// Adopted comes under Mesh.mu, just before the link becomes that of its member.
	Adopted Event[*Link]
	// LinkUp comes before the first frame of a link is read or written. Its resume is queued.
	LinkUp Event[*Link]
	// LinkEnding comes after the last, and before the member's next link is adopted.
	LinkEnding Event[*Link]
	// LinkDown follows at once. The member's next link may be up already.
	LinkDown Event[*Link]
	// Unlinked comes if no other link has replaced it, and before the member's next is adopted.
	Unlinked Event[Unlinking]
	// LinkReleased comes when the link is no longer that of its member.
	LinkReleased Event[*Link]

	// ProcessEnded has the Node of a peer whose process has provably ended (ended.go), if both have a Layer. It may
	// come before or after the LinkDown of the last link, and precedes the LinkUp of a successor.
	ProcessEnded Event[cache.NodeID]

	Urgent       Appenders // for the urgent lane
	AfterChanges Appenders // for the ordered lane, behind the changes before Writer.NextChange

	LinkMissed      Signal // a peer's row says that one of its links is down
	MembersReported Signal // the result of Mesh.Reported may have changed
	MembersEnded    Signal // the process of a member without a link may have been found to have ended
	SharesChanged   Signal // the result of Merger may have changed; a handler must not call the Supervisor

	Closing   Event[context.Context] // the node shuts down; a subscriber may wait until the context ends
	Leaving   Signal                 // the goodbyes are about to be sent, at a shutdown or a rejoin
	Rejoining Signal                 // all links have ended for a rejoin, and elements are about to be dropped
	Rejoined  Signal                 // the endpoint has its new id

	Status Event[*cache.EndpointStatus] // a subscriber adds its part
}

// An Unlinking is the loss of a member's link.
type Unlinking struct {
	Member *Member
	Left   bool // it has said goodbye, and all its changes have arrived
}

// PerLink gives each link a state of a protocol, and returns the function that finds it. It is
// called before Run. create runs under Mesh.mu.
func PerLink[T any](m *Mesh, create func(*Link) *T) (of func(*Link) *T) {
	i := len(m.linkStates)
	m.linkStates = append(m.linkStates, func(l *Link) any { return create(l) })
	return func(l *Link) *T { return l.states[i].(*T) }
}

// PerMember is PerLink for a state that outlasts links. create runs under Roster.mu.
func PerMember[T any](m *Mesh, create func(*Member) *T) (of func(*Member) *T) {
	i := len(m.memberStates)
	m.memberStates = append(m.memberStates, func(p *Member) any { return create(p) })
	return func(p *Member) *T { return p.states[i].(*T) }
}

// With makes a method of a PerLink state a Frame.Receive.
func With[T any](of func(*Link) *T, receive func(*T, *Payload) error) func(*Link, *Payload) error {
	return func(l *Link, p *Payload) error { return receive(of(l), p) }
}
