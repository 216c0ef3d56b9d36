// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"context"
	"crypto/tls"
	"net"
	"slices"
	"time"

	"github.com/valkey-io/valkey-go"
)

// A Dialer opens connections with the credentials and the timeouts of a Config.
type Dialer struct {
	c Config
}

// NewDialer returns a Dialer for a Config, with defaults for its unset fields.
func NewDialer(c Config) *Dialer {
	c.fill()
	return &Dialer{c: c}
}

// Config returns the settings with their defaults. They must not be changed.
func (d *Dialer) Config() *Config { return &d.c }

// Dial returns a client with one connection to one server. It follows no redirection. The client is usable
// after an error too, since each request connects again.
//
// Once connected, the client has no time limits of its own. Each new socket is passed through wrap, so that the caller
// can watch its progress and close it.
func (d *Dialer) Dial(addr string, wrap func(net.Conn) net.Conn) (valkey.Client, error) {
	o := d.Option()
	o.InitAddress, o.ForceSingleClient, o.PipelineMultiplex = []string{addr}, true, -1
	o.ConnWriteTimeout = -1
	WrapSockets(&o, func(_ string, socket net.Conn) net.Conn { return wrap(socket) })
	return valkey.NewClient(o)
}

// dialBriefly connects for a few small requests. The end of ctx closes the connection, even during the handshake. Unless
// there is an error, the caller must call hangUp.
func dialBriefly(ctx context.Context, addr string, o valkey.ClientOption) (_ valkey.Client, hangUp func(), _ error) {
	ctx, cancel := context.WithCancel(ctx)
	o.InitAddress, o.ForceSingleClient, o.PipelineMultiplex = []string{addr}, true, -1
	o.RingScaleEachConn, o.ReadBufferEachConn, o.WriteBufferEachConn = 2, 4<<10, 1<<10
	WrapSockets(&o, func(_ string, socket net.Conn) net.Conn {
		context.AfterFunc(ctx, func() { socket.Close() })
		return socket
	})
	dial := o.DialCtxFn
	o.DialCtxFn = func(_ context.Context, addr string, limits *net.Dialer, config *tls.Config) (net.Conn, error) {
		return dial(ctx, addr, limits, config)
	}
	cl, err := valkey.NewClient(o)
	if err != nil {
		cancel()
		return nil, nil, err
	}
	return cl, func() {
		cancel()
		cl.Close()
	}, nil
}

// WrapSockets makes a client pass each new socket through wrap.
func WrapSockets(o *valkey.ClientOption, wrap func(addr string, socket net.Conn) net.Conn) {
	dial := o.DialCtxFn
	if dial == nil {
		dial = dialNetwork
	}
	o.DialCtxFn = func(ctx context.Context, addr string, limits *net.Dialer, config *tls.Config) (net.Conn, error) {
		socket, err := dial(ctx, addr, limits, config)
		if err != nil {
			return nil, err
		}
		return wrap(addr, socket), nil
	}
}

func dialNetwork(ctx context.Context, addr string, limits *net.Dialer, config *tls.Config) (net.Conn, error) {
	if config == nil {
		return limits.DialContext(ctx, "tcp", addr)
	}
	return (&tls.Dialer{NetDialer: limits, Config: config}).DialContext(ctx, "tcp", addr)
}

// Option returns the options that all clients have in common.
func (d *Dialer) Option() valkey.ClientOption {
	o := valkey.ClientOption{InitAddress: slices.Clone(d.c.Addrs), Username: d.c.Username, TLSConfig: d.c.TLS, SelectDB: d.c.Database, ClientName: "lateral", ClientSetInfo: valkey.DisableClientSetInfo,
		DisableCache: true, DisableRetry: true, ConnWriteTimeout: d.c.Silent, RingScaleEachConn: 9, ReadBufferEachConn: 64 << 10, WriteBufferEachConn: 64 << 10}
	o.Dialer.Timeout, o.Dialer.KeepAlive = min(d.c.Silent, 2*time.Second), d.c.Heartbeat
	if d.c.DialTLS != nil {
		o.DialCtxFn = func(ctx context.Context, addr string, limits *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return d.c.DialTLS(ctx, limits, addr)
		}
	}
	if d.c.Dial != nil {
		o.DialCtxFn = func(ctx context.Context, addr string, limits *net.Dialer, _ *tls.Config) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, limits.Timeout)
			defer cancel()
			return d.c.Dial(ctx, addr)
		}
	}
	if d.c.Password != nil {
		o.AuthCredentialsFn = func(valkey.AuthCredentialsContext) (valkey.AuthCredentials, error) {
			p, err := d.c.Password()
			return valkey.AuthCredentials{Username: d.c.Username, Password: p}, err
		}
	}
	o.ClusterOption.ShardsRefreshInterval = d.c.Silent
	return o
}
