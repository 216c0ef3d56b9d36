// SPDX-License-Identifier: Apache-2.0

package splitbrain

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A revocation request consists of the region as a text, Loss.Since as a uint64, and the keys as
// texts. The reply is the number of deleted keys, in decimal. Repeating a request does no harm.

// requestSize limits the size of one request, and thereby how long it blocks the primary's clients.
const requestSize = 16 << 10

// Revoke asks the primary to delete the keys that Compare has returned, unless they have changed
// since the split. ask sends one request, and returns the reply.
func (l *Loss) Revoke(region string, keys []string, ask func(request []byte) ([]byte, error)) (deleted int, err error) {
	for len(keys) > 0 {
		request := binary.BigEndian.AppendUint64(valuecodec.AppendText(nil, region), l.Since)
		for ; len(keys) > 0 && len(request) < requestSize; keys = keys[1:] {
			request = valuecodec.AppendText(request, keys[0])
		}
		reply, err := ask(request)
		if err != nil {
			return deleted, err
		}
		n, err := strconv.Atoi(string(reply))
		if err != nil {
			return deleted, fmt.Errorf("the primary answers: %.200s", reply)
		}
		deleted += n
	}
	return deleted, nil
}

// Serve repeats, on the primary, the deletions that the losing side of a split brain has sent. No
// other write may run meanwhile. The given function runs a command on the primary's data.
func Serve(request []byte, do func(cache.Command) (cache.Reply, error)) (reply []byte) {
	in := valuecodec.Reader{Rest: string(request)}
	region, since, deleted := in.TextUpTo(cache.MaxRegion), in.Uint64(), 0
	for in.Rest != "" && in.Bad == "" {
		key := strings.Clone(in.TextUpTo(cache.MaxKey))
		held, err := do(cache.Command{Op: cache.Get, Origin: cache.FromDisk, Region: region, Key: key})
		if err == nil && held.Found && revocable(&held.Element, since) {
			_, err = do(cache.Command{Op: cache.Remove, Region: region, Key: key, Acks: cache.NoAcks})
			deleted++
		}
		if err != nil {
			return []byte(err.Error())
		}
	}
	if in.Bad != "" {
		return []byte("the request has " + in.Bad)
	}
	return strconv.AppendInt(nil, int64(deleted), 10)
}
