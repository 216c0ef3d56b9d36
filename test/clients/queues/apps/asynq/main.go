// SPDX-License-Identifier: Apache-2.0

// Command asynq is a producer or a worker: asynq produce|work. See ../../queues_test.go.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"

	"github.com/hibiken/asynq"
)

var server = asynq.RedisClientOpt{Addr: "127.0.0.1:6379"}

func record(_ context.Context, task *asynq.Task) error {
	_, err := fmt.Printf("ran %s\n", task.Payload())
	return err
}

func work() error {
	return asynq.NewServer(server, asynq.Config{}).Run(asynq.HandlerFunc(record))
}

func produce() error {
	client := asynq.NewClient(server)
	jobs := bufio.NewScanner(os.Stdin)
	for jobs.Scan() {
		if _, err := client.Enqueue(asynq.NewTask("record", jobs.Bytes())); err != nil {
			return err
		}
		fmt.Println("accepted", jobs.Text())
	}
	return jobs.Err()
}

func main() {
	fmt.Println("ready")
	role := map[string]func() error{"produce": produce, "work": work}[os.Args[1]]
	if err := role(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
