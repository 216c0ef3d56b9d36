// SPDX-License-Identifier: Apache-2.0

package web_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"

	"lateral"
	"lateral/cache"
	"lateral/web"
)

// Read a key of Redis database 0 from each service on this host.
func ExampleClient() {
	clients, err := web.Discover(web.RuntimeDir(""))
	if err != nil {
		log.Fatal(err)
	}
	for _, client := range clients {
		reply, err := client.Do(context.Background(), cache.Command{Op: cache.Get, Region: "RespDB0", Key: "session:4711"})
		client.Close()
		if failure, ok := errors.AsType[*web.Failure](err); ok {
			fmt.Println(client.Service, "refused the request:", failure.Code)
		} else if err != nil {
			log.Fatal(err)
		} else {
			fmt.Println(client.Service, reply.Found, reply.Element.Value.Bytes)
		}
	}
}

// Serve a dashboard that requires a token, and shows the keys as a tree.
func ExampleBrowser() {
	ctx := context.Background()
	n, err := lateral.Open(ctx, lateral.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer n.Close()
	users, err := n.Store("Users")
	if err != nil {
		log.Fatal(err)
	}
	browser := &web.Browser{ // this program has only one region
		Scan:     func(_ string, from uint64, count int) ([]string, uint64) { return users.Scan(from, count) },
		Peek:     func(_, key string) (cache.Element, bool) { return users.Get(users.Now(), key) },
		Now:      users.Now,
		Contents: func(cache.Value, int) web.Contents { return web.Contents{Type: "string"} },
	}
	front := &web.Front{Do: n.Do, Status: n.Status, Attributes: n.Attributes, Verify: n.Verify, Explain: n.Explain,
		Dashboard: &web.Dashboard{
			Look:    func(context.Context) web.View { return web.NodeView(n.Status(), n.Mesh()) },
			Watch:   n.WatchRegion,
			Browser: browser,
		}}
	door, err := web.OpenDoor("/etc/app/dashboard.token", "")
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:8080")
	if err != nil {
		log.Fatal(err)
	}
	log.Print(front.ServeTCP(ctx, listener, web.Entrance{Door: door}, nil))
}
