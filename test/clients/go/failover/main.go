// SPDX-License-Identifier: Apache-2.0

// Command failover is a client of TestClientFailover, which describes the arguments and the dialogue.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	mode, key, password, addresses := os.Args[1], os.Args[2], os.Args[3], os.Args[4:]
	connect := func() redis.UniversalClient {
		if mode == "cluster" {
			// go-redis does not reload the slots after a connection error, and by default only once a minute.
			return redis.NewClusterClient(&redis.ClusterOptions{Addrs: addresses, Password: password, ClusterStateReloadInterval: 2 * time.Second})
		}
		return redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "shop", SentinelAddrs: addresses, Password: password})
	}
	client := connect()
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		mark, value, _ := strings.Cut(lines.Text(), " ")
		if value == "reconnect" {
			client.Close()
			client = connect()
		}
		fmt.Println(mark, addAndRead(client, key, value))
	}
}

func addAndRead(client redis.UniversalClient, key, value string) string {
	ctx := context.Background()
	if err := client.SAdd(ctx, key, value).Err(); err != nil {
		return err.Error()
	}
	switch found, err := client.SIsMember(ctx, key, value).Result(); {
	case err != nil:
		return err.Error()
	case !found:
		return "lost"
	}
	return "ok"
}
