// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A Frame declares a type of frame.
type Frame struct {
	Type  FrameType
	Name  string
	Limit int // largest payload in bytes; 0 means 64 KiB

	// Needs is the lowest role that a peer must have to send or receive the frame (member_roles.go).
	Needs cache.PeerRole
	// Refuse is called instead of Receive for a peer with a lower role, which may be waiting for a
	// reply. If Refuse is nil, the frame is dropped.
	Refuse func(*Link, *Payload) error

	// Receive handles the frame in the link's read loop. It must neither block nor retain the
	// Payload, but may retain the strings that it reads. The link is closed if Receive returns an
	// error or reads past the end of the payload.
	Receive func(*Link, *Payload) error
	// Borrowed avoids copying the frame. Receive must then not retain any string that it reads.
	Borrowed bool
}

// A frameTable holds the registered frames, indexed by type.
type frameTable [256]*Frame

// Handle registers frame types. It must be called before Run. It panics if a type is already
// registered, or if Needs is not set.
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

// AddTask registers a function that Run starts in a goroutine. The function's context is cancelled
// after all links have closed at shutdown. AddTask must be called before Run.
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

// Appenders is a list of functions that the write loop calls in each pass, to append the frames
// that are due.
type Appenders []func(w *Writer, buf []byte) []byte

// Add registers an appender. Call Outbox.Wake to trigger a pass of the write loop.
func (a *Appenders) Add(f func(w *Writer, buf []byte) []byte) { *a = append(*a, f) }

func (a Appenders) appendTo(w *Writer, buf []byte) []byte {
	for _, f := range a {
		buf = f(w, buf)
	}
	return buf
}

// Events lists the notifications about links and members that protocols can subscribe to. Handlers
// run with no mutex held, except where stated. The events for one link fire in the order listed.
type Events struct {
	Starting       Signal // Run has been called, and there is no link yet
	RegionsChanged Signal // regions may have been created; it also fires right after Starting
	Released       Signal // Mesh.ReleaseOrdered was called, possibly under a lock of the Layer

	// Reconnecting fires before a link is adopted, if the member has lost an earlier link.
	Reconnecting Event[*Member]
	// Adopted fires under Mesh.mu, just before the link becomes its member's active link.
	Adopted Event[*Link]
	// LinkUp fires before the link's loops read or write their first frame. The resume frame is
	// already queued.
	LinkUp Event[*Link]
	// Acked fires in the read loop when a member has acknowledged further changes.
	Acked Event[*Member]
	// LinkEnding fires after the link's last frame, and before the member's next link is adopted.
	LinkEnding Event[*Link]
	// LinkDown fires right after LinkEnding. The member's next link may already be up.
	LinkDown Event[*Link]
	// Unlinked fires if no other link has replaced the closed link, before the member's next link
	// is adopted.
	Unlinked Event[Unlinking]
	// LinkReleased fires when the link is no longer its member's active link.
	LinkReleased Event[*Link]

	// ProcessEnded fires with the node ID of a peer whose process has provably exited (exit_proof.go),
	// if both nodes have a Layer. It may fire before or after the LinkDown of the last link, and
	// precedes the LinkUp of a successor.
	ProcessEnded Event[cache.NodeID]

	Urgent Appenders // for the urgent lane
	// AfterChanges appends frames that must stay in order with the log. They follow all changes
	// before Writer.NextChange.
	AfterChanges Appenders

	LinkMissed      Signal // a peer has reported that one of its links is down
	MembersReported Signal // the result of Mesh.Reported may have changed
	MembersEnded    Signal // an unlinked member's process may have been found to have exited
	// the linked members, their roles or their regions may have changed, and with them Mesh.UnorderedRegions
	SharesChanged Signal

	Closing   Event[context.Context] // the node shuts down; a subscriber may wait until the context ends
	Leaving   Signal                 // the goodbyes are about to be sent, at a shutdown or a rejoin
	Goodbye   Event[Goodbye]         // a subscriber adds its part to the goodbye on one link
	Rejoining Signal                 // all links have ended for a rejoin, and elements are about to be dropped
	Rejoined  Signal                 // the endpoint has its new id

	Status Event[*cache.EndpointStatus] // a subscriber adds its part
}

// A Goodbye is about to be sent on a link.
type Goodbye struct {
	Link     *Link
	Messages *uint64 // set to the number of the last pub/sub message for the peer
}

// An Unlinking describes the loss of a member's link.
type Unlinking struct {
	Member *Member
	// the member said goodbye, or is a light peer, whose lost link counts as a goodbye
	Left bool
	// the number of the member's last pub/sub message for this node, if its goodbye gave one
	Messages uint64
}

// PerLink attaches protocol state of type T to each link, and returns a function that looks up a
// link's state. It must be called before Run. create runs under Mesh.mu.
func PerLink[T any](m *Mesh, create func(*Link) *T) (of func(*Link) *T) {
	i := len(m.linkStates)
	m.linkStates = append(m.linkStates, func(l *Link) any { return create(l) })
	return func(l *Link) *T { return l.states[i].(*T) }
}

// PerMember attaches protocol state of type T to each member, and returns a function that looks up
// a member's state. The state survives reconnects. PerMember must be called before Run. create runs
// under MemberList.mu.
func PerMember[T any](m *Mesh, create func(*Member) *T) (of func(*Member) *T) {
	i := len(m.memberStates)
	m.memberStates = append(m.memberStates, func(p *Member) any { return create(p) })
	return func(p *Member) *T { return p.states[i].(*T) }
}

// With adapts a method of a PerLink state for use as a Frame.Receive handler.
func With[T any](of func(*Link) *T, receive func(*T, *Payload) error) func(*Link, *Payload) error {
	return func(l *Link, p *Payload) error { return receive(of(l), p) }
}
