// SPDX-License-Identifier: Apache-2.0

//go:build ci

package process

import (
	"context"
	"net"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
)

// GoRedis returns a go-redis client for one of the host's databases. The client never retries a
// request. It needs the build tag ci, so that "go test ./..." does not compile go-redis.
func (h *Host) GoRedis(db int) *redis.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return h.Dial(ctx) }
	return redis.NewClient(&redis.Options{Addr: "127.0.0.1:6379", Dialer: dial, DB: db, MaxRetries: -1, DialerRetries: 1, ReadTimeout: lab.MaxWait})
}
