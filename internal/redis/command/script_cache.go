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

// Limits on the number and total size of the scripts that were cached by EVAL. Scripts from SCRIPT
// LOAD are never evicted.
const (
	maxScripts     = 1000
	maxScriptBytes = 8 << 20
)

// Scripts caches the scripts that clients of any node have sent, keyed by the SHA-1 of their
// source. The zero value is an empty cache. Its methods may be called concurrently.
type Scripts struct {
	// Private makes EVALSHA find only the script that the last call to Borrow selected. It is set
	// for forwarded commands, because a client must see the script cache of the host that it is
	// connected to, and not that of the host that runs the command.
	Private bool
	// Limit returns the total size in bytes above which SCRIPT LOAD is refused. It may be nil.
	Limit func() int

	borrowed *storedScript // the script that the last call to Borrow selected

	mu sync.Mutex // guards the fields below; no other lock is taken under it
	// loaded holds the scripts from SCRIPT LOAD, and cached holds the scripts from EVAL.
	loaded, cached scriptSet
}

type scriptSet struct {
	bySum    map[string]*storedScript
	bySource map[string]*storedScript // lets EVAL find a script without computing its SHA-1
	bytes    int
}

// A storedScript is an entry of the script cache. A script received from another node is compiled
// when it is first used.
type storedScript struct {
	source  []byte
	compile func() (*script.Script, error)
	bytes   int
}

// A ScriptChange is a change of the script cache that the other nodes must apply too. Its values
// are sent over the network.
type ScriptChange string

const (
	scriptCached   ScriptChange = "eval"
	scriptLoaded   ScriptChange = "load"
	scriptsFlushed ScriptChange = "flush"
)

// sumLength is the length of a SHA-1 hash in hexadecimal digits.
const sumLength = 40

// find returns the script with the hash that a client has sent, in either letter case, or nil.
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

// Has reports whether a script with the given hash is available.
func (s *Scripts) Has(sum []byte) bool { return s.find(sum) != nil }

// Borrow selects the only script that the next command can find in a Private cache. It looks for
// the hash sum in the node-wide cache first, and then in s. If it returns false, the next command
// finds no script. Borrow is not synchronized, so only one goroutine at a time may use a Private
// cache.
func (s *Scripts) Borrow(sum []byte, node *Scripts) (found bool) {
	s.borrowed = node.find(sum)
	if s.borrowed == nil && sum != nil {
		s.borrowed = s.get(strings.ToLower(text(sum)))
	}
	return s.borrowed != nil
}

// ScriptHash returns the hash argument of EVALSHA or EVALSHA_RO. It returns nil for other commands,
// and for a hash of the wrong length.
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
	const overhead, codePerByte = 2 << 10, 8 // a size estimate for a script that is not compiled yet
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

// longScript is the source size in bytes above which compiling would delay the other clients of an
// event loop.
const longScript = 16 << 10

// loadScript returns the compiled form of a script. If the script is new, loadScript compiles it,
// adds it to the cache, and shares it with the other nodes.
func (r *Runner) loadScript(source []byte, how ScriptChange) (*script.Script, error) {
	s := r.Scripts
	stored := s.withSource(text(source))
	if stored != nil && how == scriptCached {
		return stored.compile()
	}
	// Compile a new script before storing it, so that an invalid script is not cached.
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
	// Share SCRIPT LOAD even if the script was known, because an earlier load may not have reached
	// the other nodes yet.
	if changed || how == scriptLoaded {
		r.shareScript(how, text(stored.source))
	}
	return stored.compile()
}

func (r *Runner) shareScript(change ScriptChange, source string) {
	if r.ShareScript != nil {
		r.ShareScript(change, source)
	}
}

// store adds a script to the cache, and reports whether the cache changed. A script from EVAL goes
// to s.cached, where it may evict others. A script from SCRIPT LOAD goes to s.loaded, and is
// removed from s.cached. That fails if s.loaded would grow beyond limit bytes.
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
		return false, wire.OverLimit("loaded scripts are limited to %d MiB; SCRIPT FLUSH removes them", limit>>20)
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

// evictFor removes arbitrary scripts until a new script of size bytes fits within the limits.
func (set *scriptSet) evictFor(size int) {
	for sum := range set.bySum {
		if len(set.bySum) < maxScripts && set.bytes+size <= maxScriptBytes {
			return
		}
		set.remove(sum)
	}
}

// Len returns the number of scripts.
func (s *Scripts) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.loaded.bySum) + len(s.cached.bySum)
}

// Bytes returns the estimated memory of the scripts.
func (s *Scripts) Bytes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.loaded.bytes + s.cached.bytes
}

// Apply applies a change of the script cache, such as one received from another node.
func (s *Scripts) Apply(change ScriptChange, source string) {
	switch change {
	case scriptsFlushed:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.loaded, s.cached = scriptSet{}, scriptSet{}
	case scriptCached, scriptLoaded:
		stored := newStoredScript(source)
		s.store(script.Sum(stored.source), stored, change, math.MaxInt) // the sender has checked the limit
	}
}

// Export calls send for each script, so that another node can rebuild the cache with Apply.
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
