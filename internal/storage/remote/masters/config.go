// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"
)

// Config says how to reach the servers of a tier, and bounds what the tier queues for them.
type Config struct {
	// Addrs lists the host:port of the server, or of some nodes of a Cluster. If Master is set, it
	// lists Sentinels, which are asked for the master with that name.
	Addrs    []string
	Master   string
	Username string
	// Password is called for every new connection. It is nil if there is no password.
	Password func() (string, error)
	// SentinelPassword is for the Sentinels.
	SentinelPassword func() (string, error)
	TLS              *tls.Config // nil for plain TCP
	// DialTLS, if not nil, opens the TLS connections with its own configuration. TLS must be set too.
	DialTLS  func(ctx context.Context, limits *net.Dialer, addr string) (net.Conn, error)
	Database int    // 0 on a Cluster
	Prefix   string // the prefix of all keys; "" means DefaultPrefix

	Timeout time.Duration // the timeout of a request; 0 means DefaultTimeout
	// Heartbeat is the interval between checks of a connection that receives invalidations; 0 means
	// one second.
	Heartbeat time.Duration
	// how long a connection may stay silent before it counts as dead; 0 means DefaultSilent
	Silent time.Duration

	// Dial, if not nil, opens connections instead of the machine's network. TLS is then not used.
	Dial func(ctx context.Context, addr string) (net.Conn, error)

	GetOnly   bool // write nothing
	MaxQueued int  // elements of a region that may be queued; 0 is DefaultQueued
	// the most bytes of queued keys and values per region; 0 means DefaultQueuedBytes
	MaxQueuedBytes int64
	MaxValue       int // bytes; larger values are not written; 0 is DefaultValue

	Now func() time.Time // nil: time.Now
	Log *slog.Logger     // nil: slog.Default()
}

// The defaults of Config.
const (
	DefaultPrefix      = "lateral"
	DefaultTimeout     = time.Second
	DefaultSilent      = 5 * time.Second
	DefaultQueued      = 50_000
	DefaultQueuedBytes = 64 << 20
	DefaultValue       = 8 << 20
)

func (c *Config) fill() {
	c.Prefix = cmp.Or(c.Prefix, DefaultPrefix)
	c.Timeout = cmp.Or(c.Timeout, DefaultTimeout)
	c.Heartbeat = cmp.Or(c.Heartbeat, time.Second)
	c.Silent = cmp.Or(c.Silent, DefaultSilent)
	c.MaxQueued = cmp.Or(c.MaxQueued, DefaultQueued)
	c.MaxQueuedBytes = cmp.Or(c.MaxQueuedBytes, DefaultQueuedBytes)
	c.MaxValue = cmp.Or(c.MaxValue, DefaultValue)
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
}
