// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// The primary may pop an item for a client of a member that is cut off. By the time the reply arrives, the client's
// library has given up and closed the connection. Redis pops nothing for a client that has gone, so the item goes back.

// promptReply is the time within which a reply is sent in any case: the client may have closed only its sending side.
const promptReply = time.Second

func (s *Sender) putBack(target Target, push [][]byte) {
	if push == nil {
		return
	}
	ctx := s.runner.Session.Context()
	request, slow := s.encode(target, []Unit{{Commands: [][][]byte{push}}}, newBuffer)
	reply, err := target.Repeat(ctx, ctx, request, slow)
	if answer := firstOutcome(reply).reply; !strings.HasPrefix(answer, ":") {
		s.runner.Logger.Warn("an item that was popped for a client that has gone could not be put back",
			"key", wire.Excerpt(string(push[1])), "reply", answer, "error", err)
	}
}

// undoPop returns the command that puts the items of a reply back, or nil. A move and a consumer group keep theirs.
func undoPop(pop *keyspace.Read, reply string) [][]byte {
	words := wordsOf(reply)
	if len(words) < 2 || pop.Destination != nil || pop.Kind == collection.Stream {
		return nil
	}
	key, items := words[0], words[1:]
	slices.Reverse(items) // the first to be popped is pushed last, and a score comes before its member
	switch {
	case pop.Kind == collection.SortedSet:
		return append([][]byte{[]byte("ZADD"), key, []byte("NX")}, items...)
	case pop.End == collection.Head:
		return append([][]byte{[]byte("LPUSH"), key}, items...)
	}
	return append([][]byte{[]byte("RPUSH"), key}, items...)
}

// wordsOf returns the strings and doubles in the nested arrays of a reply, or nil if it has anything else.
func wordsOf(reply string) (words [][]byte) {
	for reply != "" {
		line, rest, _ := strings.Cut(reply[1:], "\r\n")
		switch size, _ := strconv.Atoi(line); {
		case reply[0] == '*':
		case reply[0] == ',':
			words = append(words, []byte(line))
		case reply[0] == '$' && 0 <= size && size <= len(rest)-2:
			words, rest = append(words, []byte(rest[:size])), rest[size+2:]
		default:
			return nil
		}
		reply = rest
	}
	return words
}
