// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/valkey-io/valkey-go"
)

// sentinelOption returns client options with the Sentinels' password, and without the credentials for the servers.
func (d *Dialer) sentinelOption() valkey.ClientOption {
	o := d.Option()
	o.AuthCredentialsFn, o.Username, o.SelectDB = nil, "", 0
	if d.c.SentinelPassword != nil {
		if password, err := d.c.SentinelPassword(); err == nil {
			o.Password = password
		}
	}
	return o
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
	cl, hangUp, err := dialBriefly(ctx, addr, d.sentinelOption())
	if err != nil {
		return nil, err
	}
	defer hangUp()
	masters, err := cl.Do(ctx, cl.B().Arbitrary("SENTINEL", "MASTERS").Build()).ToArray()
	for i := range masters {
		fields, _ := masters[i].AsStrMap()
		names = append(names, fields["name"])
	}
	slices.Sort(names)
	return names, err
}

// askSentinels asks all Sentinels for Config.Master, and fails if none of them reports it. Unless
// waitForAll is set, it returns soon after a majority has answered.
func (d *Dialer) askSentinels(ctx context.Context, waitForAll bool) ([]ClaimsReport, error) {
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	survey := Survey{Addrs: d.c.Addrs, Ask: d.askSentinel}
	if !waitForAll {
		survey.Voters = d.c.Addrs
	}
	return survey.Run(ctx, d.c.Silent, &requests)
}

// maxPingSilence is the time without a reply after which a Sentinel counts as unable to reach its
// master. A Sentinel sends a ping every second.
const maxPingSilence = 5 * time.Second

func (d *Dialer) askSentinel(ctx context.Context, addr string) (r ClaimsReport, _ error) {
	cl, hangUp, err := dialBriefly(ctx, addr, d.sentinelOption())
	if err != nil {
		return r, fmt.Errorf("the Sentinel at %s: %w", addr, err)
	}
	defer hangUp()

	// Only SENTINEL MASTER has the epoch. But until a failover has finished, its leader shows the new
	// epoch there with the old master's address. So ask for the address separately, and read the epoch
	// before and after it.
	command := func(name string) valkey.Completed { return cl.B().Arbitrary("SENTINEL", name, d.c.Master).Build() }
	replies := cl.DoMulti(ctx, command("MASTER"), command("GET-MASTER-ADDR-BY-NAME"), command("MASTER"))
	if err := replies[2].NonValkeyError(); err != nil {
		return r, fmt.Errorf("the Sentinel at %s: %w", addr, err)
	}
	at, err := replies[1].AsStrSlice()
	if err != nil || len(at) != 2 {
		return r, fmt.Errorf("the Sentinel at %s knows no master %q: %w", addr, d.c.Master, cmp.Or(err, errors.New("none returned")))
	}
	// If an ACL forbids SENTINEL MASTER, all epochs are 0, and the majority decides.
	before, _ := replies[0].AsStrMap()
	state, _ := replies[2].AsStrMap()
	if before["config-epoch"] != state["config-epoch"] {
		return r, fmt.Errorf("the Sentinel at %s is changing its master", addr)
	}

	master := Master{Addr: net.JoinHostPort(at[0], at[1])}
	master.Epoch, _ = strconv.ParseUint(state["config-epoch"], 10, 64)
	others, _ := strconv.Atoi(state["num-other-sentinels"])
	r = ClaimsReport{From: addr, Claims: AllSlots(master), Sentinels: others + 1}
	if silence, _ := strconv.ParseInt(state["last-ok-ping-reply"], 10, 64); silence > maxPingSilence.Milliseconds() {
		r.Unreached = []string{master.Addr}
	}
	return r, nil
}
