// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"encoding/binary"
	"slices"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// A full host in a container has room for few copies of a large request. A word takes fewer bytes in a message than in RESP,
// so the message can be written over the request, from the front, without reaching a word that is still to be moved.

// TravelsAsItIs reports whether the requests of a command may be given to SendInPlace.
func TravelsAsItIs(cmd *command.Command) bool {
	return cmd.Has(command.Write) && !cmd.Has(command.Script|command.Blocking|command.Executes) && cmd.ForForwarding == nil
}

// SendInPlace answers the pending commands, and then a request that its reader can surrender. It makes the elements
// of args views of the message. Any other view of the request becomes invalid.
func (s *Sender) SendInPlace(target Target, cmd *command.Command, args [][]byte, from *wire.Reader) {
	s.Flush()
	s.client.Track(cmd, args)
	admitted := s.admit(target)
	if !admitted {
		return
	}
	u := Unit{Commands: [][][]byte{args}}
	s.encodeSettings(target)
	head := binary.AppendUvarint(u.appendHead(valuecodec.AppendText(nil, borrow.String(s.settings))), uint64(len(u.Commands)))
	if len(head) <= wire.Headroom {
		u.request = moveArgs(append(from.Surrender(), head...), args)
	}
	s.send(target, []Unit{u})
}

// moveArgs is appendArgs for a buffer that has the words further on.
func moveArgs(b []byte, args [][]byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(args)))
	for i, arg := range args {
		b = appendValue(b, borrow.String(arg))
		args[i] = slices.Clip(b[len(b)-len(arg):])
	}
	return b
}
