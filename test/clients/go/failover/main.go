// SPDX-License-Identifier: Apache-2.0

// Command failover is a client of TestClientFailover. The type failoverClient describes its behaviour.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/valkey-io/valkey-go"
)

const pace = 300 * time.Millisecond

var (
	ctx                            = context.Background()
	mode, key, password, addresses = os.Args[1], os.Args[2], os.Args[3], os.Args[4:]
)

// A setCommand sends SADD or SISMEMBER with a value.
type setCommand func(name, value string) (int64, error)

func main() {
	connect := goRedis
	if strings.HasPrefix(mode, "valkey-go") {
		connect = valkeyGo
	}
	send := connect()
	for n := 0; ; n++ {
		time.Sleep(pace)
		if _, err := send("SADD", strconv.Itoa(n)); err != nil {
			fmt.Println("error", err)
			continue
		}
		fmt.Println("acked", n)
		switch found, err := send("SISMEMBER", strconv.Itoa(n)); {
		case err != nil:
			fmt.Println("error", err)
		case found == 1:
			fmt.Println("read", n)
		default:
			fmt.Println("lost", n)
		}
	}
}

func goRedis() setCommand {
	var client redis.UniversalClient
	if mode == "go-redis-cluster" {
		// go-redis does not reload the slots after a connection error, and by default only once a minute.
		client = redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses, Password: password, ClusterStateReloadInterval: 2 * time.Second})
	} else {
		// By default, the retries at a dead Sentinel use up the dial timeout, and no other Sentinel is asked.
		dialer := net.Dialer{Timeout: 300 * time.Millisecond}
		client = redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "shop", SentinelAddrs: addresses, Password: password,
			Dialer: dialer.DialContext, DialerRetries: 1})
	}
	go func() {
		for m := range client.Subscribe(ctx, key).Channel() {
			fmt.Println("message", m.Payload)
		}
	}()
	return func(name, value string) (int64, error) { return client.Do(ctx, name, key, value).Int64() }
}

func valkeyGo() setCommand {
	options := valkey.ClientOption{InitAddress: addresses, Password: password}
	if mode == "valkey-go-sentinel" {
		options.Sentinel.MasterSet = "shop"
	}
	client, err := valkey.NewClient(options)
	if err != nil {
		log.Fatal(err)
	}
	if mode != "valkey-go-cluster" { // This panics if the client takes the server for a cluster.
		client.Do(ctx, client.B().Del().Key("a", "b").Build())
	}
	go func() {
		for ; ; time.Sleep(pace) {
			err := client.Receive(ctx, client.B().Subscribe().Channel(key).Build(), func(m valkey.PubSubMessage) { fmt.Println("message", m.Message) })
			fmt.Println("error", err)
		}
	}()
	return func(name, value string) (int64, error) {
		return client.Do(ctx, client.B().Arbitrary(name).Keys(key).Args(value).Build()).AsInt64()
	}
}
