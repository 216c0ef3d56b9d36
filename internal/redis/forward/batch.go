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

// RunBatch has the leader of a forwarded region carry out commands that no client has sent, up to the first
// that fails. None of them may block or publish.
func (r *Router) RunBatch(ctx context.Context, region *keyspace.Region, commands [][][]byte) error {
	const resp3, readOnly, isBase = false, false, true
	target := r.targets[region]
	settings := appendFlag(appendFlag(appendFlag(nil, resp3), readOnly), isBase)
	settings = append(settings, target.mapping...)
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
