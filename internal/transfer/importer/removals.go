// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"strconv"
	"time"
)

// The stream has the same DEL, UNLINK or HDEL for a client's command, for expiry and for eviction. A removal that
// may be the source's own is guarded: a script carries it out unless an application has renewed the key here.

// The scripts take the import's version of the key, and the latest deadline that counts as the source's. Without
// LATERAL.CHANGED only the deadline decides.
const (
	scriptHead = `local key = KEYS[1]
local version = redis.pcall('LATERAL.CHANGED', key)
local untouched = type(version) == 'string' and version <= ARGV[1]
local function goes(at, latest) return untouched or (at >= 0 and at <= tonumber(latest)) end
`
	removeKey = scriptHead + `if goes(redis.call('PEXPIRETIME', key), ARGV[2]) then redis.call('DEL', key) end`

	// Fields and their deadlines come in turn.
	removeFields = scriptHead + `if redis.call('TYPE', key).ok ~= 'hash' then return end
for i = 2, #ARGV, 2 do
  if goes(redis.call('HPEXPIRETIME', key, 'FIELDS', 1, ARGV[i])[1], ARGV[i + 1]) then redis.call('HDEL', key, ARGV[i]) end
end`
)

// In ms: by how much the source's clock may be misjudged, and by how much storing a deadline may move it.
const sourceClockError, deadlineError = 1000, 10

// sourceState is what tells the source's own removals from those of its clients.
type sourceState struct {
	ahead int64 // its clock, of this host's, in ms

	evicted      string // its counter at the offset sampled
	sampled      int64
	evictingUpTo int64 // an offset

	expiredHash *dbKey // whose fields the previous write has expired
}

// guard sets the request of a removal that ends at an offset. written has the keys of the earlier writes of its
// batch, whose deadlines and versions are not known yet; those writes win as any of the source does.
func (f *streamApplier) guard(ctx context.Context, s *sentWrite, end int64, written map[dbKey]bool) {
	expiredHash := f.source.expiredHash
	f.source.expiredHash = nil
	if !f.caughtUp || len(s.keys) != 1 || written[s.keys[0]] {
		return
	}
	p := s.keys[0]
	switch s.name {
	case "HDEL":
		s.guardScript = f.guardFields(p, s.words[2:])
		if s.guardScript != nil {
			f.source.expiredHash = &p
		}
	case "DEL", "UNLINK":
		at := f.deadlines.keys[p.hash()]
		emptied := expiredHash != nil && *expiredHash == p // Valkey removes a hash after its last field
		if f.isDue(at) {
			s.guardScript = []string{"EVAL", removeKey, "1", p.key, f.versionOf(p), strconv.FormatInt(at+deadlineError, 10)}
		} else if emptied || f.mayHaveEvicted(ctx, end) {
			s.guardScript = []string{"EVAL", removeKey, "1", p.key, f.versionOf(p), "0"}
		}
	}
}

func (f *streamApplier) isDue(at int64) bool {
	return at != 0 && at <= time.Now().UnixMilli()+f.source.ahead+sourceClockError
}

func (f *streamApplier) guardFields(p dbKey, names []string) []string {
	request := []string{"EVAL", removeFields, "1", p.key, f.versionOf(p)}
	for _, name := range names {
		at := f.deadlines.fields[p.hash()][name]
		if !f.isDue(at) {
			return nil
		}
		request = append(request, name, strconv.FormatInt(at+deadlineError, 10))
	}
	return request
}

// mayHaveEvicted reports whether the source's count of evictions has changed around an offset.
func (f *streamApplier) mayHaveEvicted(ctx context.Context, offset int64) bool {
	if !f.target.layout.LoadsFiles { // without versions every such removal would be skipped
		return false
	}
	if offset > f.source.sampled {
		f.sampleEvictions(ctx)
	}
	if offset > f.source.evictingUpTo {
		return false
	}
	f.note("the source may be evicting keys; meanwhile its deletions spare those that were changed in Lateral")
	return true
}

func (f *streamApplier) sampleEvictions(ctx context.Context) {
	const maxWait = 2 * time.Second
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxWait)
	defer cancel()
	s := &f.source
	received := f.stream.received.Load()
	info, err := f.control.do(ctx, "INFO")
	if err != nil { // the connection may have broken long ago
		info, _ = f.control.do(ctx, "INFO")
	}
	offset, err := offsetOf(info)
	if err != nil || !f.stream.matchesInfo(info) {
		s.sampled, s.evictingUpTo = received, received
		return
	}
	evicted := info.Field("evicted_keys")
	// A replica does not count the evictions of its primary, whose policy it usually shares.
	hidden := info.Field("role") == "slave" && info.Field("maxmemory_policy") != "noeviction"
	if evicted != s.evicted || hidden {
		s.evictingUpTo = offset
	}
	s.evicted, s.sampled = evicted, offset
}
