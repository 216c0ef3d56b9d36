// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// A lookup outlives its caller, and its result stays in use while later lookups are slow or fail.
func TestResolverKeepsTheLastGoodAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		answers := make(chan string, 1)
		r := &resolver{lookUp: func(ctx context.Context, _ string) ([]netip.Addr, error) {
			select {
			case answer := <-answers:
				ip, err := netip.ParseAddr(answer)
				return []netip.Addr{ip}, err
			case <-ctx.Done():
				return nil, errors.New("timeout")
			}
		}}
		expect := func(when, want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			got, err := r.resolve(ctx, "db")
			if want == "" && err != nil {
				return
			}
			if err != nil || ctx.Err() != nil || !slices.Equal(got, []netip.Addr{netip.MustParseAddr(want)}) {
				t.Fatalf("resolve %s = %v, %v; want %q before the caller's timeout", when, got, err, want)
			}
		}
		expect("before the first answer", "")
		if !r.isResolving("db") {
			t.Error("the lookup has ended with its caller")
		}
		answers <- "10.0.0.1"
		synctest.Wait()
		expect("during a slow lookup", "10.0.0.1")
		answers <- "failure"
		expect("after a failed lookup", "10.0.0.1")
		if r.recheck("db") == nil {
			t.Error("recheck after a failed lookup = nil, want its error")
		}
		answers <- "10.0.0.1"
		synctest.Wait()
		if err := r.recheck("db"); err != nil {
			t.Errorf("recheck after the repair = %v, want nil", err)
		}
		answers <- "10.0.0.2"
		expect("after the name has moved", "10.0.0.2")
	})
}

func TestDialTriesEachAddress(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	r := &resolver{lookUp: func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{netip.IPv6Loopback(), netip.MustParseAddr("::ffff:127.0.0.1")}, nil
	}}
	conn, err := dialServer(t.Context(), r, "tcp", "db:"+port)
	if err != nil {
		t.Fatalf("dial of a name whose second address listens: %v", err)
	}
	conn.Close()
}
