// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"errors"
	"strings"
)

// ErrFull has the words with which a server that is over its maxmemory refuses a command.
var ErrFull = errors.New("OOM command not allowed when used memory > 'maxmemory'")

// IsFull reports whether a server has refused a command because it is over its maxmemory. Redis 6 puts the position in
// the script before that error.
func IsFull(err error) bool {
	return err != nil && strings.Contains(err.Error(), "OOM command not allowed")
}

// replaceScript stores a field unless the server is full and the hash would grow by more than a few bytes. A full server
// refuses HSET, but lets a script continue once that has called a write command, here an HDEL that deletes nothing.
const replaceScript = `local fields, stored = redis.call('HKEYS', KEYS[1]), 0
for _, field in ipairs(fields) do stored = math.max(stored, redis.call('HSTRLEN', KEYS[1], field)) end
if #fields > 0 and #ARGV[2] <= stored + 64 then redis.call('HDEL', KEYS[1], '') end
return redis.pcall('HSET', KEYS[1], ARGV[1], ARGV[2])`

// ReplaceField returns an HSET of one field that a full server also accepts, provided the value is about no larger than
// one that the hash already has. The caller then deletes the old field, so a list that was trimmed frees memory.
func ReplaceField(key, field, value string) Command {
	return Command{"EVAL", replaceScript, "1", key, field, value}
}
