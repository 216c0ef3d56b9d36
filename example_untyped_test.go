// SPDX-License-Identifier: Apache-2.0

package lateral_test

import (
	"context"
	"fmt"
	"log"

	"lateral"
	"lateral/cache"
)

// Run the operations of JCS that Region has no method for: putSafe, getMatching, localPut and invalidateGroup.
func ExampleNode_Do() {
	n := alone()
	defer n.Close()
	do := func(c cache.Command) cache.Reply {
		c.Region = "User"
		reply, err := n.Do(context.Background(), c)
		if err != nil {
			log.Fatal(err)
		}
		return reply
	}
	for _, name := range []string{"anna", "berta"} {
		reply := do(cache.Command{Op: cache.PutIfAbsent, Key: "1:3", Value: cache.Value{Bytes: name}})
		fmt.Println(name, "stored:", !reply.Found)
	}
	for _, e := range do(cache.Command{Op: cache.GetMatching, Pattern: "1:.*"}).Elements {
		fmt.Println(cache.KeyText(e.Key), e.Value.Bytes)
	}
	do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: cache.GroupKey("admins", "3"), Value: cache.Value{Bytes: "anna"}})
	fmt.Println("removed:", do(cache.Command{Op: cache.RemoveGroup, Key: "admins"}).Count)
	// Output:
	// anna stored: true
	// berta stored: false
	// 1:3 anna
	// removed: 1
}

// Read what this node holds of a region, without asking other nodes.
func ExampleStore() {
	n := alone()
	defer n.Close()
	if err := in(n, "User", lateral.Text).Put(context.Background(), "3", "anna"); err != nil {
		log.Fatal(err)
	}
	store, err := n.Store("User")
	if err != nil {
		log.Fatal(err)
	}
	for cursor := uint64(0); ; {
		keys, next := store.Scan(cursor, 100)
		for _, key := range keys {
			e, found := store.Get(store.Now(), key)
			fmt.Println(key, e.Value.Bytes, found, store.Len())
		}
		if cursor = next; cursor == 0 {
			break
		}
	}
	// Output: 3 anna true 1
}
