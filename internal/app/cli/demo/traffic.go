// SPDX-License-Identifier: Apache-2.0

package demo

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"lateral/internal/app/cli/loopback"
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/transfer/respclient"
)

// These are the sizes of the simulated data. They stay below the limits in Open-Xchange's stock
// cache.ccf files, so nothing is evicted.
const (
	visitors = 300
	products = 80
	users    = 40
)

// visitPause returns the pause between two visits. The pause follows a sine wave, so that the
// dashboard's plots are not flat.
func visitPause() time.Duration {
	const period = 40 * time.Second
	phase := 2 * math.Pi * float64(time.Now().UnixNano()%int64(period)) / float64(period)
	return time.Duration((100 + 45*math.Sin(phase)) * float64(time.Millisecond))
}

// runShop simulates the Redis client of a small web shop until ctx is cancelled. It reconnects
// after errors, because its node may be killed.
func runShop(ctx context.Context, addr string) {
	for ctx.Err() == nil {
		if conn, err := net.DialTimeout("tcp", addr, time.Second); err == nil {
			serveVisits(ctx, respclient.New(conn, loopback.ReachTimeout))
		}
		sleep.For(ctx, time.Second)
	}
}

// serveVisits simulates visits on a connection until the connection fails or ctx is cancelled, and
// then closes it.
func serveVisits(ctx context.Context, c *respclient.Conn) {
	defer c.Close()
	defer context.AfterFunc(ctx, c.Close)()
	_, err := c.Do("CLIENT", "SETNAME", "shop")
	for err == nil {
		err = visit(c)
		sleep.For(ctx, visitPause())
	}
}

// visit simulates one page view. It reads a product through the cache, and updates the session and
// a visit counter. One visit in ten also updates a cart and the bestseller list.
func visit(c *respclient.Conn) error {
	visitor := fmt.Sprintf("%06x", rand.N(visitors)*54787)
	number := min(rand.N(products), rand.N(products)) // the first products are the popular ones
	product := fmt.Sprint("product:", number)
	cached, err := c.Do("GET", product)
	if err != nil {
		return err
	}
	requests := [][]string{
		{"GET", "session:" + visitor},
		{"SET", "session:" + visitor, fmt.Sprintf(`{"page":"/%s","language":"en"}`, product), "EX", "600"},
		{"INCR", "visits"},
	}
	if cached.Null() {
		requests = append(requests, []string{"SET", product, fmt.Sprintf(`{"id":%d,"cents":%d}`, number, 199+50*number), "EX", "60"})
	}
	if rand.N(10) == 0 {
		requests = append(requests, []string{"HINCRBY", "cart:" + visitor, product, "1"}, []string{"EXPIRE", "cart:" + visitor, "300"},
			[]string{"ZINCRBY", "bestsellers", "1", product})
	}
	_, err = c.Pipeline(requests...)
	return err
}

// runGroupware simulates Open-Xchange on one host until ctx is cancelled: the groupware stores
// sessions and caches users, and the admindaemon changes users. Errors are ignored, because the
// nodes may be killed.
func runGroupware(ctx context.Context, groupware, admindaemon *loopback.Proc) {
	front, admin := groupware.Client(), admindaemon.Client()
	defer front.Close()
	defer admin.Close()
	for ctx.Err() == nil {
		number := rand.N(users)
		user := cache.Command{Op: cache.Get, Region: "User", Key: fmt.Sprint("1:", number)}
		cached, _ := front.Do(ctx, user)
		user.Value.Bytes = fmt.Sprintf("user%d@example.com", number)
		if !cached.Found {
			user.Op = cache.Put
			front.Do(ctx, user)
		}
		if rand.N(20) == 0 {
			user.Op = cache.Update
			admin.Do(ctx, user)
		}
		session := cache.Value{Bytes: user.Value.Bytes + " has opened " + strings.Repeat("a folder, ", rand.N(40)) + "the inbox"}
		// Each host writes only its own sessions, as it would behind a load balancer with sticky
		// sessions.
		id := fmt.Sprintf("%s:%06x", groupware.Host.Name, number*410687)
		front.Do(ctx, cache.Command{Op: cache.Put, Region: sessions, Key: id, Value: session})
		sleep.For(ctx, 3*visitPause())
	}
}
