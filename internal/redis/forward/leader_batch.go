// SPDX-License-Identifier: Apache-2.0

package forward

import (
	"context"
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// RunBatch runs commands that do not come from a client on the leader of an exact region. It
// returns the error of the first command that fails. The commands must not block or publish.
func (r *Router) RunBatch(ctx context.Context, region *keyspace.Region, commands [][][]byte) error {
	const resp3, readOnly, isBase = false, false, true
	target := r.targets[region]
	settings := appendFlag(appendFlag(appendFlag(nil, resp3), readOnly), isBase)
	settings = append(settings, target.mapping...)
	// The leader may answer only the first commands of a request, so send the rest until none is
	// left.
	for len(commands) > 0 {
		request := valuecodec.AppendText(nil, string(settings))
		for i := range commands {
			u := Unit{Commands: commands[i : i+1]}
			request = u.append(request)
		}
		reply, err := target.Call(ctx, request, true)
		if err != nil {
			return err
		}
		outcomes := valuecodec.Reader{Rest: borrow.String(reply)}
		for ; outcomes.Rest != "" && len(commands) > 0; commands = commands[1:] {
			if text, failed := strings.CutPrefix(readOutcome(&outcomes).reply, "-"); failed {
				return wire.Error(strings.TrimSuffix(text, "\r\n"))
			}
		}
	}
	return nil
}
