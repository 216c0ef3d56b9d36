// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/valkey-io/valkey-go"
)

// A Dialer opens connections with the credentials and the timeouts of a Config.
type Dialer struct {
	c Config
	// sentinels is the set of Sentinel addresses that have been dialed. Sentinels must not be sent
	// the credentials for the data servers.
	sentinels sync.Map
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
	o := d.option()
	o.InitAddress, o.Sentinel, o.ForceSingleClient, o.PipelineMultiplex = []string{addr}, valkey.SentinelOption{}, true, -1
	o.ConnWriteTimeout = -1
	dial := o.DialCtxFn
	if dial == nil {
		dial = dialNetwork
	}
	o.DialCtxFn = func(ctx context.Context, addr string, limits *net.Dialer, config *tls.Config) (net.Conn, error) {
		socket, err := dial(ctx, addr, limits, config)
		if err != nil {
			return nil, err
		}
		return wrap(socket), nil
	}
	return valkey.NewClient(o)
}

func dialNetwork(ctx context.Context, addr string, limits *net.Dialer, config *tls.Config) (net.Conn, error) {
	if config == nil {
		return limits.DialContext(ctx, "tcp", addr)
	}
	return (&tls.Dialer{NetDialer: limits, Config: config}).DialContext(ctx, "tcp", addr)
}

// option returns the options that all clients have in common.
func (d *Dialer) option() valkey.ClientOption {
	o := valkey.ClientOption{InitAddress: slices.Clone(d.c.Addrs), Username: d.c.Username, TLSConfig: d.c.TLS, SelectDB: d.c.Database, ClientName: "lateral", ClientSetInfo: valkey.DisableClientSetInfo,
		DisableCache: true, DisableRetry: true, ConnWriteTimeout: d.c.Silent, RingScaleEachConn: 9, ReadBufferEachConn: 64 << 10, WriteBufferEachConn: 64 << 10}
	o.Dialer.Timeout, o.Dialer.KeepAlive = min(d.c.Silent, 2*time.Second), d.c.Heartbeat
	if d.c.Dial != nil {
		o.DialCtxFn = func(ctx context.Context, addr string, limits *net.Dialer, _ *tls.Config) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, limits.Timeout)
			defer cancel()
			return d.c.Dial(ctx, addr)
		}
	}
	if d.c.Password != nil {
		o.AuthCredentialsFn = func(c valkey.AuthCredentialsContext) (valkey.AuthCredentials, error) {
			if _, sentinel := d.sentinels.Load(c.Address.String()); sentinel { // valkey-go uses these options for Sentinels, too
				return valkey.AuthCredentials{Password: o.Sentinel.Password}, nil
			}
			p, err := d.c.Password()
			return valkey.AuthCredentials{Username: d.c.Username, Password: p}, err
		}
	}
	o.ClusterOption.ShardsRefreshInterval = d.c.Silent
	if d.c.Master != "" {
		o.Sentinel = valkey.SentinelOption{MasterSet: d.c.Master, TLSConfig: d.c.TLS, Dialer: o.Dialer, TopologyRefreshInterval: d.c.Heartbeat}
		o.Sentinel.Dialer.Control = func(_, address string, _ syscall.RawConn) error {
			d.sentinels.Store(address, true)
			return nil
		}
		if d.c.SentinelPassword != nil {
			p, err := d.c.SentinelPassword()
			if err == nil {
				o.Sentinel.Password = p
			}
		}
	}
	return o
}

// dialSentinel connects with the Sentinels' password, and never sends the credentials for the servers.
func (d *Dialer) dialSentinel(addr string) (valkey.Client, error) {
	o := d.option()
	o.InitAddress, o.ForceSingleClient, o.PipelineMultiplex, o.SelectDB = []string{addr}, true, -1, 0
	o.AuthCredentialsFn, o.Username, o.Password = nil, "", o.Sentinel.Password
	o.Sentinel = valkey.SentinelOption{}
	return valkey.NewClient(o)
}

// SentinelMasters returns the sorted names of the masters that the first Sentinel to answer monitors. It fails if none
// of the addresses is a Sentinel.
func (d *Dialer) SentinelMasters(ctx context.Context) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, d.c.Silent)
	defer cancel()
	for _, addr := range d.c.Addrs {
		names, err = d.mastersAt(ctx, addr)
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	return names, err
}

func (d *Dialer) mastersAt(ctx context.Context, addr string) (names []string, _ error) {
	cl, err := d.dialSentinel(addr)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	masters, err := cl.Do(ctx, cl.B().Arbitrary("SENTINEL", "MASTERS").Build()).ToArray()
	for i := range masters {
		fields, _ := masters[i].AsStrMap()
		names = append(names, fields["name"])
	}
	slices.Sort(names)
	return names, err
}

// SentinelMaster asks the Sentinels in turn for the address of Config.Master, and returns the first
// answer.
func (d *Dialer) SentinelMaster(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, d.c.Silent)
	defer cancel()
	var errs []error
	for _, addr := range d.c.Addrs {
		cl, err := d.dialSentinel(addr)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		at, err := cl.Do(ctx, cl.B().SentinelGetMasterAddrByName().Master(d.c.Master).Build()).AsStrSlice()
		cl.Close()
		if err == nil && len(at) == 2 {
			return []string{net.JoinHostPort(at[0], at[1])}, nil
		}
		errs = append(errs, fmt.Errorf("the Sentinel at %s knows no master %q: %w", addr, d.c.Master, cmp.Or(err, errors.New("none returned"))))
	}
	return nil, errors.Join(errs...)
}
