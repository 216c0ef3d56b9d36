// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
)

// Notes names the client behind a change.
//
// A change does not say which command or client has made it, but keyspace notifications and client-side
// caches depend on that. While another member has a client that needs it, the primary therefore puts a note into
// the log before each change.
type Notes struct {
	core       *core
	memberList *MemberList
	heartbeats *Heartbeats

	wanted atomic.Bool // by another member
	reader atomic.Pointer[NoteReader]
}

// A NoteReader returns the cache.Command.Caller for a note. It must neither block nor keep the note.
type NoteReader func(note string) (caller uint64)

const noteMark = 3

// ReadNotes asks for notes, or with nil for no more. The primary learns of that before any later request of this member.
func (n *Notes) ReadNotes(read NoteReader) {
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

// NotesWanted reports whether changes are to have notes.
func (n *Notes) NotesWanted() bool { return n.wanted.Load() }

func (n *Notes) reconcile() {
	n.wanted.Store(n.memberList.find(func(m *member) bool { return !m.gone && m.state.Watches }) != nil)
}

// Note appends a note for the next change of a key.
func (n *Notes) Note(key, note string) {
	mark := append(borrow.Take(1+binary.MaxVarintLen32+len(key)+len(note)), noteMark)
	mark = append(valuecodec.AppendText(mark, key), note...)
	n.core.appendMark(stringOf(mark))
	borrow.Return(mark)
}

// ReadNote decodes a mark if it is a note.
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
