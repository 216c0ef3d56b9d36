// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"errors"

	"github.com/redis/go-redis/v9"
)

const hasRespClient = true

func respClient(addr string, wait bool) operation {
	conn := redis.NewClient(&redis.Options{Addr: addr, Protocol: 2, MaxRetries: -1})
	do := func(args ...any) error {
		p := conn.Pipeline()
		p.Do(background, args...)
		if wait {
			p.Do(background, "WAIT", 1, 0)
		}
		_, err := p.Exec(background)
		return err
	}
	return func(workload, key string) error {
		if workload == "set" {
			return do("SET", key, hundredBytes)
		}
		return errors.Join(do("SET", key, hundredBytes, "NX", "EX", 60), do("DEL", key))
	}
}
