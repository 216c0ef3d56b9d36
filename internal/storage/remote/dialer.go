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

// A Dialer makes connections with the credentials and the time limits of a Config.
type Dialer struct {
	c Config
	// sentinels are the addresses of the Sentinels that were dialled: they must not get the
	// credentials for the servers.
	sentinels sync.Map
}

// NewDialer fills in the defaults of the Config.
func NewDialer(c Config) *Dialer {
	c.fill()
	return &Dialer{c: c}
}

// Config returns the settings with their defaults. They must not be changed.
func (d *Dialer) Config() *Config { return &d.c }

// Dial returns a client with one connection to one server. It follows no redirection. The client is usable
// after an error too, since each request connects again.
func (d *Dialer) Dial(addr string) (valkey.Client, error) {
	o := d.option()
	o.InitAddress, o.Sentinel, o.ForceSingleClient, o.PipelineMultiplex = []string{addr}, valkey.SentinelOption{}, true, -1
	return valkey.NewClient(o)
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

// SentinelMaster asks the Sentinels one after the other.
func (d *Dialer) SentinelMaster(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, d.c.Silent)
	defer cancel()
	var errs []error
	for _, addr := range d.c.Addrs {
		o := d.option()
		o.InitAddress, o.ForceSingleClient, o.PipelineMultiplex, o.SelectDB = []string{addr}, true, -1, 0
		o.AuthCredentialsFn, o.Username, o.Password = nil, "", o.Sentinel.Password
		o.Sentinel = valkey.SentinelOption{}
		cl, err := valkey.NewClient(o)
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
