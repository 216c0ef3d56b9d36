// SPDX-License-Identifier: Apache-2.0

package command

import (
	"bytes"
	"strings"
	"sync"

	"lateral/internal/resp/keyspace"
	"lateral/internal/resp/script"
	"lateral/internal/resp/wire"
)

// Limits of the stored scripts.
const (
	maxScripts     = 1000
	maxScriptBytes = 8 << 20
)

// Scripts are those that clients have sent, by the hash of their text. The zero value is empty. Its
// methods may be called concurrently.
type Scripts struct {
	// KeepText is for a server that forwards scripts, as other members are sent their text.
	KeepText bool
	// Private keeps EVALSHA from finding any. It is for the executor of forwarded commands: whether a
	// client's script is known must depend on its own server alone.
	Private bool

	mu    sync.Mutex // guards the fields below; no other lock is taken under it
	bySum map[string]storedScript
	bytes int // the sum of Script.Bytes
}

type storedScript struct {
	*script.Script
	loaded bool // by SCRIPT LOAD
}

// sumLength is that of a SHA-1 in hexadecimal digits.
const sumLength = 40

// find returns the script that a client names by its hash, or nil.
func (s *Scripts) find(sum []byte) *script.Script {
	if s.Private || len(sum) != sumLength {
		return nil
	}
	return s.get(strings.ToLower(text(sum)))
}

func (s *Scripts) get(sum string) *script.Script {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bySum[sum].Script
}

// longScript is the size from which compiling would hold up the other clients of an event loop.
const longScript = 16 << 10

// load compiles and stores a script, unless that has been done. explicit is for SCRIPT LOAD.
func (s *Scripts) load(ks *keyspace.Session, source []byte, explicit bool) (*script.Script, error) {
	if known := s.get(script.Sum(source)); known != nil {
		return s.store(known, explicit), nil
	}
	if len(source) > longScript {
		ks.MayWait()
	}
	compiled, err := script.Compile(source)
	if err != nil {
		return nil, wire.Error(err.Error())
	}
	if s.KeepText {
		compiled.Text = bytes.Clone(source)
	}
	return s.store(compiled, explicit), nil
}

func (s *Scripts) store(sc *script.Script, explicit bool) *script.Script {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.bySum[sc.Sum]; ok {
		s.bySum[sc.Sum] = storedScript{old.Script, old.loaded || explicit}
		return old.Script
	}
	// Those of EVAL go first, since a client that has used SCRIPT LOAD relies on it.
	s.makeRoomLocked(sc.Bytes, false)
	s.makeRoomLocked(sc.Bytes, true)
	if s.bySum == nil {
		s.bySum = map[string]storedScript{}
	}
	s.bytes += sc.Bytes
	s.bySum[sc.Sum] = storedScript{sc, explicit}
	return sc
}

func (s *Scripts) makeRoomLocked(size int, dropLoaded bool) {
	for sum, old := range s.bySum {
		if len(s.bySum) < maxScripts && s.bytes+size <= maxScriptBytes {
			return
		}
		if dropLoaded || !old.loaded {
			s.bytes -= old.Bytes
			delete(s.bySum, sum)
		}
	}
}

// Len counts the scripts.
func (s *Scripts) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.bySum)
}

func (s *Scripts) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.bySum)
	s.bytes = 0
}
