// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"maps"
	"math"
	"strings"
	"sync"

	"lateral/internal/redis/script"
	"lateral/internal/redis/wire"
)

// Limits of the scripts that only EVAL has brought. Those of SCRIPT LOAD are never dropped.
const (
	maxScripts     = 1000
	maxScriptBytes = 8 << 20
)

// Scripts are those that the clients of any node have sent, by the hash of their text. The zero value is empty. Its
// methods may be called concurrently.
type Scripts struct {
	// Private keeps EVALSHA from finding any script but that of the last Borrow. It is for the executor of
	// forwarded commands, whose clients know the scripts of their origin.
	Private bool
	// Limit returns the bytes beyond which SCRIPT LOAD is refused. It may be nil.
	Limit func() int

	borrowed *storedScript // see Borrow

	mu             sync.Mutex // guards the fields below; no other lock is taken under it
	loaded, cached scriptSet
}

type scriptSet struct {
	bySum    map[string]*storedScript
	bySource map[string]*storedScript // spares each EVAL its SHA-1
	bytes    int
}

// A storedScript of another node is compiled at its first use.
type storedScript struct {
	source  []byte
	compile func() (*script.Script, error)
	bytes   int
}

// A ScriptChange is what other nodes have to repeat. These are wire names.
type ScriptChange string

const (
	scriptCached   ScriptChange = "eval"
	scriptLoaded   ScriptChange = "load"
	scriptsFlushed ScriptChange = "flush"
)

// sumLength is that of a SHA-1 in hexadecimal digits.
const sumLength = 40

// find returns the script that a client names by its hash, or nil.
func (s *Scripts) find(sum []byte) *storedScript {
	if len(sum) != sumLength {
		return nil
	}
	if s.Private {
		return s.borrowed
	}
	if sc := s.get(text(sum)); sc != nil {
		return sc
	}
	return s.get(strings.ToLower(text(sum)))
}

// Has reports whether a hash names a script.
func (s *Scripts) Has(sum []byte) bool { return s.find(sum) != nil }

// Borrow gives private scripts one for the next command, from the node's or their own. After false they have none.
// One goroutine at a time may use them.
func (s *Scripts) Borrow(sum []byte, node *Scripts) (found bool) {
	s.borrowed = node.find(sum)
	if s.borrowed == nil && sum != nil {
		s.borrowed = s.get(strings.ToLower(text(sum)))
	}
	return s.borrowed != nil
}

// ScriptHash returns the hash by which a request names a script, or nil.
func (cmd *Command) ScriptHash(args [][]byte) []byte {
	if !cmd.Has(ByHash) || len(args[1]) != sumLength {
		return nil
	}
	return args[1]
}

func (s *Scripts) get(sum string) *storedScript {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.loaded.bySum[sum], s.cached.bySum[sum])
}

func (s *Scripts) withSource(source string) *storedScript {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sc := s.cached.bySource[source]; sc != nil {
		return sc
	}
	return s.loaded.bySource[source]
}

func newStoredScript(source string) *storedScript {
	const overhead, codePerByte = 2 << 10, 8 // an estimate, until it is compiled
	stored := &storedScript{source: []byte(source), bytes: overhead + codePerByte*len(source)}
	stored.compile = sync.OnceValues(func() (*script.Script, error) {
		compiled, err := script.Compile(stored.source)
		if err != nil {
			return nil, wire.Error(err.Error())
		}
		return compiled, nil
	})
	return stored
}

// longScript is the size from which compiling would hold up the other clients of an event loop.
const longScript = 16 << 10

// loadScript compiles and stores a script, unless that has been done.
func (r *Runner) loadScript(source []byte, how ScriptChange) (*script.Script, error) {
	s := r.Scripts
	stored := s.withSource(text(source))
	if stored != nil && how == scriptCached {
		return stored.compile()
	}
	if stored == nil {
		if len(source) > longScript {
			r.Session.MayWait()
		}
		stored = newStoredScript(text(source))
		compiled, err := stored.compile()
		if err != nil {
			return nil, err
		}
		stored.bytes = compiled.Bytes
	}
	limit := math.MaxInt
	if s.Limit != nil {
		limit = s.Limit()
	}
	changed, err := s.store(script.Sum(source), stored, how, limit)
	if err != nil {
		return nil, err
	}
	if changed || how == scriptLoaded { // an earlier load may still be on its way
		r.shareScript(how, text(stored.source))
	}
	return stored.compile()
}

func (r *Runner) shareScript(change ScriptChange, source string) {
	if r.ShareScript != nil {
		r.ShareScript(change, source)
	}
}

func (s *Scripts) store(sum string, sc *storedScript, how ScriptChange, limit int) (changed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.loaded.bySum[sum] != nil, how == scriptCached && s.cached.bySum[sum] != nil:
		return false, nil
	case how == scriptCached:
		s.cached.evictFor(sc.bytes)
		s.cached.add(sum, sc)
	case s.loaded.bytes+sc.bytes > limit:
		return false, wire.OverLimit("the loaded scripts may take %d MiB; SCRIPT FLUSH removes them", limit>>20)
	default:
		s.cached.remove(sum)
		s.loaded.add(sum, sc)
	}
	return true, nil
}

func (set *scriptSet) add(sum string, sc *storedScript) {
	if set.bySum == nil {
		set.bySum, set.bySource = map[string]*storedScript{}, map[string]*storedScript{}
	}
	set.bySum[sum], set.bySource[text(sc.source)] = sc, sc
	set.bytes += sc.bytes
}

func (set *scriptSet) remove(sum string) {
	if old := set.bySum[sum]; old != nil {
		set.bytes -= old.bytes
		delete(set.bySum, sum)
		delete(set.bySource, text(old.source))
	}
}

func (set *scriptSet) evictFor(size int) {
	for sum := range set.bySum {
		if len(set.bySum) < maxScripts && set.bytes+size <= maxScriptBytes {
			return
		}
		set.remove(sum)
	}
}

// Len counts the scripts.
func (s *Scripts) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.loaded.bySum) + len(s.cached.bySum)
}

// Apply repeats a change of another node.
func (s *Scripts) Apply(change ScriptChange, source string) {
	switch change {
	case scriptsFlushed:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.loaded, s.cached = scriptSet{}, scriptSet{}
	case scriptCached, scriptLoaded:
		stored := newStoredScript(source)
		s.store(script.Sum(stored.source), stored, change, math.MaxInt) // that node has checked the limit
	}
}

// Export passes on the changes that give another node all scripts.
func (s *Scripts) Export(send func(change ScriptChange, source string)) {
	s.mu.Lock()
	loaded, cached := maps.Clone(s.loaded.bySum), maps.Clone(s.cached.bySum)
	s.mu.Unlock()
	for _, sc := range loaded {
		send(scriptLoaded, text(sc.source))
	}
	for _, sc := range cached {
		send(scriptCached, text(sc.source))
	}
}
