// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"
	"context"
	"fmt"

	"lateral/internal/valuecodec"
)

// A Frame declares a type of frame.
type Frame struct {
	Type  FrameType
	Name  string
	Limit int // of the payload; 0 is 64 KiB
	Since int // the first protocol version that has it; see Link.Send

	// Receive runs in the link's read loop, and must neither block nor keep the Payload. It may keep
	// the strings that it reads. An error ends the link, and so does a payload that was too short.
	Receive func(*Link, *Payload) error
}

// A frameTable has the registered frames by type.
type frameTable [256]*Frame

// Handle registers frames. It is called before Run, and panics if a type is taken.
func (m *Mesh) Handle(frames ...Frame) {
	for _, f := range frames {
		if old := m.frames[f.Type]; old != nil {
			panic(fmt.Sprintf("mesh: the frames %s and %s both have type %d", old.Name, f.Name, f.Type))
		}
		f.Limit = cmp.Or(f.Limit, maxControl)
		m.frames[f.Type] = &f
	}
}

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

// Events are what protocols learn of links and members. No lock is held, except where stated.
type Events struct {
	// LinkUp comes before the first frame of a link is read or written. Its resume is queued.
	LinkUp Event[*Link]
	// LinkDown comes after the last. The member's next link may be up already.
	LinkDown Event[*Link]
}

// PerLink gives each link a state of a protocol, and returns the function that finds it. It is
// called before Run. create runs under Mesh.mu.
func PerLink[T any](m *Mesh, create func(*Link) *T) (of func(*Link) *T) {
	i := len(m.linkStates)
	m.linkStates = append(m.linkStates, func(l *Link) any { return create(l) })
	return func(l *Link) *T { return l.states[i].(*T) }
}
