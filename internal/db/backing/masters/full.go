// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"errors"
	"strings"
)

// ErrFull has the text of the error that a server returns when it is over its maxmemory.
var ErrFull = errors.New("OOM command not allowed when used memory > 'maxmemory'")

// IsFull reports whether a server has refused a command because it is over its maxmemory. It
// searches the whole message, because Redis 6 prefixes errors from a script with their position.
func IsFull(err error) bool {
	return err != nil && strings.Contains(err.Error(), "OOM command not allowed")
}

// replaceScript stores a hash field even on a full server, if the value is at most 64 bytes larger
// than the hash's largest value. A full server refuses HSET, except in a script that has already
// run a write command. So the script first runs an HDEL that deletes nothing.
const replaceScript = `local fields, stored = redis.call('HKEYS', KEYS[1]), 0
for _, field in ipairs(fields) do stored = math.max(stored, redis.call('HSTRLEN', KEYS[1], field)) end
if #fields > 0 and #ARGV[2] <= stored + 64 then redis.call('HDEL', KEYS[1], '') end
return redis.pcall('HSET', KEYS[1], ARGV[1], ARGV[2])`

// ReplaceField returns a command that sets one hash field even on a full server, provided the value
// is at most 64 bytes larger than one that the hash already has. The caller then deletes the old
// field. This lets a client free memory by shrinking a value, for example by trimming a list.
func ReplaceField(key, field, value string) Command {
	return Command{"EVAL", replaceScript, "1", key, field, value}
}
