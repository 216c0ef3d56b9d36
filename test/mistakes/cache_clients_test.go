// SPDX-License-Identifier: Apache-2.0

//go:build ci

package mistakes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lateral/internal/base/cache"
)

// cacheClients use the regions as Open-Xchange does.
type cacheClients struct {
	groupwares, admindaemons []cache.Do // of the running hosts
	round                    int
	sessions                 []string // the sessions of the last successful round
}

func (c *cacheClients) add(service string, do cache.Do) {
	if service == "groupware" {
		c.groupwares = append(c.groupwares, do)
	} else {
		c.admindaemons = append(c.admindaemons, do)
	}
}

func (c *cacheClients) leaveFirstHost() {
	c.groupwares, c.admindaemons = c.groupwares[1:], c.admindaemons[1:]
}

// use checks that new sessions replicate to all hosts, and that a change in each service invalidates the key in the other services.
func (c *cacheClients) use() error {
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
	defer cancel()
	c.round++
	v := visit{ctx: ctx}
	sessions := c.sessions
	for host, groupware := range c.groupwares {
		for user := range 5 {
			key := fmt.Sprint("session-", c.round, "-", host, "-", user)
			v.send(groupware, cache.Put, cache.Application, "SessionCache", key)
			sessions = append(sessions, key)
		}
	}
	for _, key := range sessions {
		v.await(c.groupwares, "SessionCache", key, true)
	}
	all := slices.Concat(c.groupwares, c.admindaemons)
	for i, writer := range all {
		key := fmt.Sprint("user-", c.round, "-", i)
		others := slices.Delete(slices.Clone(all), i, i+1)
		for _, reader := range others {
			v.send(reader, cache.Put, cache.LocalOnly, "User", key)
			v.send(reader, cache.Put, cache.LocalOnly, "Undeclared", key)
		}
		time.Sleep(5 * time.Millisecond) // the change must be later than the loads, also in virtual time
		v.send(writer, cache.Remove, cache.Application, "User", key)
		v.send(writer, cache.Put, cache.Application, "Undeclared", key)
		v.await(others, "User", key, false)
		v.await(others, "Undeclared", key, false)
	}
	if v.err == nil {
		c.sessions = sessions
	}
	return v.err
}

// A visit is a series of commands that stops at the first error.
type visit struct {
	ctx context.Context
	err error
}

func (v *visit) send(do cache.Do, op cache.Op, origin cache.Origin, region, key string) (reply cache.Reply) {
	command := cache.Command{Op: op, Origin: origin, Region: region, Key: key}
	if op == cache.Put {
		command.Value.Bytes = fmt.Sprint("written by ", origin)
	}
	if v.err == nil {
		reply, v.err = do(v.ctx, command)
	}
	return reply
}

// await waits until all nodes have a key, or until none has it.
func (v *visit) await(nodes []cache.Do, region, key string, present bool) {
	for _, do := range nodes {
		for v.send(do, cache.Get, cache.Application, region, key).Found != present && v.err == nil {
			time.Sleep(100 * time.Millisecond)
			if v.ctx.Err() != nil {
				v.err = fmt.Errorf("%s of %s: present = %t, want %t", key, region, !present, present)
			}
		}
	}
}
