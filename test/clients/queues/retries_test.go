// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package queues

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/lab"
)

// Each program connects twice, and waits for a line. It then pushes a job on one connection, and pops one on the other.
const (
	retryingPython = `
import concurrent.futures, redis, sys
a, b = redis.Redis(), redis.Redis()
a.ping(), b.ping(), print("ready", flush=True), sys.stdin.readline()
with concurrent.futures.ThreadPoolExecutor() as pool:
    pushed, popped = pool.submit(a.rpush, "pushed:py", "job"), pool.submit(b.lpop, "waiting:py")
print("result", pushed.result(), popped.result().decode(), flush=True)`
	retryingNode = `
const Redis = require('ioredis'), a = new Redis(), b = new Redis()
Promise.all([a.ping(), b.ping()]).then(() => console.log('ready'))
process.stdin.once('data', async () => console.log('result', ...(await Promise.all([a.rpush('pushed:js', 'job'), b.lpop('waiting:js')]))))`
)

// A push or pop that a client retries during an outage runs only once. With default timeouts, the
// libraries make several attempts before the operator takes over.
func TestQueuesOfClientsThatRetry(t *testing.T) {
	lab.Long(t)
	packages, _ := queuePaths(t)
	primary, other := startQueueHosts(t)
	other.Client().Run("RPUSH waiting:py first second", "RPUSH waiting:js first second", "RPUSH waiting:go first second")
	python, startPython := other.startRole(jobQueue{command: []string{"PYTHONPATH=" + packages + "/py", "python3", "-c"}}, retryingPython)
	node, startNode := other.startRole(jobQueue{command: []string{"NODE_PATH=" + packages + "/node/node_modules", "node", "-e"}}, retryingNode)
	python.WaitLine("ready", lab.MaxWait)
	node.WaitLine("ready", lab.MaxWait)
	client := redis.NewClient(&redis.Options{Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) { return other.Dial(ctx) }})
	defer client.Close()

	primary.cluster.Isolate(primary.Host)
	primary.Kill()
	startPython.Write([]byte("\n"))
	startNode.Write([]byte("\n"))
	results := make(chan any, 2)
	for _, words := range [][]any{{"RPUSH", "pushed:go", "job"}, {"LPOP", "waiting:go"}} {
		go func() {
			var result any
			for attempt := 0; attempt < 10 && result == nil; attempt++ { // go-redis gives up before the takeover
				result = client.Do(t.Context(), words...).Val()
			}
			results <- result
		}()
	}
	// The outage must outlast the timeouts of the client libraries, so that they repeat their commands.
	time.Sleep(25 * time.Second)
	other.Lateral("takeover", "--yes")
	if got := []any{<-results, <-results}; !slices.Contains(got, any("first")) || !slices.Contains(got, any(int64(1))) {
		t.Errorf("go-redis gets %v, want the length 1 and the first job", got)
	}
	python.WaitLine("result 1 first", lab.MaxWait)
	node.WaitLine("result 1 first", lab.MaxWait)
	for _, library := range []string{"py", "js", "go"} {
		other.Client().Expect("[job]", "LRANGE", "pushed:"+library, "0", "-1")
		other.Client().Expect("[second]", "LRANGE", "waiting:"+library, "0", "-1")
	}
}
