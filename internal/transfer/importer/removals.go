// SPDX-License-Identifier: Apache-2.0

package importer

import (
	"context"
	"strconv"
	"time"
)

// The replication stream shows the same DEL, UNLINK or HDEL whether a client removed a key, or the
// source expired or evicted it. Once applications write to the target, an expiry on the source must
// not remove a key that they have renewed. So a removal that may be an expiry or eviction is
// "guarded": it is sent as a Lua script that checks the key first.

// The scripts take the version that the import last gave the key, and the latest expiry time that
// can have come from the source. They remove the key or field if its version is unchanged, or if it
// expires no later than that time. On a service without LATERAL.CHANGED, only the expiry time is
// checked.
const (
	scriptHead = `local key = KEYS[1]
local version = redis.pcall('LATERAL.CHANGED', key)
local untouched = type(version) == 'string' and version <= ARGV[1]
local function goes(at, latest) return untouched or (at >= 0 and at <= tonumber(latest)) end
`
	removeKey = scriptHead + `if goes(redis.call('PEXPIRETIME', key), ARGV[2]) then redis.call('DEL', key) end`

	// After the version, the arguments alternate between field names and expiry times.
	removeFields = scriptHead + `if redis.call('TYPE', key).ok ~= 'hash' then return end
for i = 2, #ARGV, 2 do
  if goes(redis.call('HPEXPIRETIME', key, 'FIELDS', 1, ARGV[i])[1], ARGV[i + 1]) then redis.call('HDEL', key, ARGV[i]) end
end`
)

// sourceClockError is the allowed error in the estimate of the source's clock. deadlineError is how
// far storing an expiry time on the target may shift it. Both are in milliseconds.
const sourceClockError, deadlineError = 1000, 10

// sourceState holds what is needed to tell the source's expirations and evictions from removals by
// its clients.
type sourceState struct {
	ahead int64 // ms by which the source's clock is ahead of this host's

	// the source's evicted_keys counter when it was last read, at the replication offset in the
	// next field
	evicted      string
	sampled      int64
	evictingUpTo int64 // removals up to this offset may be evictions

	expiredHash *dbKey // the hash whose fields the previous write expired, or nil
}

// guard sets s.guardScript if s is a removal that may be an expiry or eviction. end is the stream
// offset after the write.
//
// written holds the keys of earlier writes in the same batch. Removals of these keys are not
// guarded, because their expiry times and versions are not known yet. The earlier write overrides
// an application's change anyway, like any write from the source.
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
		emptied := expiredHash != nil && *expiredHash == p // Valkey sends a DEL after the last field of a hash expires
		if f.isDue(at) {
			s.guardScript = []string{"EVAL", removeKey, "1", p.key, f.versionOf(p), strconv.FormatInt(at+deadlineError, 10)}
		} else if emptied || f.mayHaveEvicted(ctx, end) {
			s.guardScript = []string{"EVAL", removeKey, "1", p.key, f.versionOf(p), "0"}
		}
	}
}

// isDue reports whether the expiry time at may already have passed on the source.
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

// mayHaveEvicted reports whether a removal at the given stream offset may be an eviction, because
// the source's eviction counter changed around that offset.
func (f *streamApplier) mayHaveEvicted(ctx context.Context, offset int64) bool {
	if offset > f.source.sampled {
		f.sampleEvictions(ctx)
	}
	if offset > f.source.evictingUpTo {
		return false
	}
	f.note("the source may be evicting keys; meanwhile its deletions spare those that were changed in Lateral")
	return true
}

// sampleEvictions reads the source's eviction counter and offset. If the counter has changed or
// cannot be read, removals up to that offset count as possible evictions.
func (f *streamApplier) sampleEvictions(ctx context.Context) {
	const maxWait = 2 * time.Second
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxWait)
	defer cancel()
	s := &f.source
	received := f.stream.received.Load()
	info, err := f.control.do(ctx, "INFO")
	if err != nil { // retry once, since the idle connection may have been broken for a while
		info, _ = f.control.do(ctx, "INFO")
	}
	offset, err := offsetOf(info)
	if err != nil || !f.stream.matchesInfo(info) {
		s.sampled, s.evictingUpTo = received, received
		return
	}
	evicted := info.Field("evicted_keys")
	// A source that is itself a replica does not count its primary's evictions. It usually has the
	// same policy, so assume evictions unless the policy forbids them.
	hidden := info.Field("role") == "slave" && info.Field("maxmemory_policy") != "noeviction"
	if evicted != s.evicted || hidden {
		s.evictingUpTo = offset
	}
	s.evicted, s.sampled = evicted, offset
}
