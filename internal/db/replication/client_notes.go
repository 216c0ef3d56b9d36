// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
)

// Notes tells replicas which client caused a change.
//
// A log record does not say which command or client made the change, but keyspace notifications and
// client-side caching need that information. So while any other host has a client that needs it,
// the primary logs a note before each change.
type Notes struct {
	core       *core
	memberList *MemberList
	heartbeats *Heartbeats

	wanted atomic.Bool // another host wants to know which client made each change
	reader atomic.Pointer[NoteReader]
}

// A NoteReader decodes a note, which identifies the client that made a change, into a
// cache.Command.Caller. It must neither block nor retain the note.
type NoteReader func(note string) (caller uint64)

const noteMark = 3

// SetNoteReader asks the primary to log a note that identifies the client before each change, and
// sets the function that decodes the notes. With nil it stops asking. The primary learns of this
// before it receives any later request from this host.
func (n *Notes) SetNoteReader(read NoteReader) {
	n.core.mu.Lock()
	defer n.core.mu.Unlock()
	if read != nil {
		n.reader.Store(&read)
	}
	if n.core.state.Watches != (read != nil) {
		n.core.state.Watches = read != nil
		n.heartbeats.announce(time.Now(), false)
	}
}

// NotesWanted reports whether another host has asked for notes, which identify the client that made
// each change.
func (n *Notes) NotesWanted() bool { return n.wanted.Load() }

func (n *Notes) reconcile() {
	n.wanted.Store(n.memberList.find(func(m *member) bool { return !m.gone && m.state.Watches }) != nil)
}

// Note appends a log record that identifies the client behind the next change of a key.
func (n *Notes) Note(key, note string) {
	// The note belongs to the group of its change. A replica that loses its link in the middle of a group
	// then receives both again.
	n.core.queue.executor.Changing()
	mark := append(borrow.Take(1+binary.MaxVarintLen32+len(key)+len(note)), noteMark)
	mark = append(valuecodec.AppendText(mark, key), note...)
	n.core.appendMark(stringOf(mark))
	borrow.Return(mark)
}

// ReadNote decodes a control record of the log (a mark) if it identifies the client behind a key's
// next change.
func (t subscriptionTarget) ReadNote(mark string) (key string, caller uint64, isNote bool) {
	r := valuecodec.Reader{Rest: mark}
	if r.Byte() != noteMark {
		return "", 0, false
	}
	key = r.Text()
	if read := t.notes.reader.Load(); read != nil && r.Bad == "" {
		caller = (*read)(r.Rest)
	}
	return key, caller, true
}
