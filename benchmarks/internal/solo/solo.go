// SPDX-License-Identifier: Apache-2.0

// Package solo opens a node without peers, for benchmarks within one process.
package solo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"

	"lateral"
	"lateral/ccf"
)

// Region is the name of the node's one region.
const Region = "Bench"

var kinds = map[string]string{
	"tinylfu": "",
	"lru":     "jcs.region.Bench.cacheattributes.MemoryCacheName=org.apache.jcs.engine.memory.lru.LRUMemoryCache\n",
	"replicated": `jcs.region.Bench=LTCP
jcs.auxiliary.LTCP=org.apache.jcs.auxiliary.lateral.socket.tcp.LateralTCPCacheFactory
jcs.auxiliary.LTCP.attributes=org.apache.jcs.auxiliary.lateral.socket.tcp.TCPLateralCacheAttributes
jcs.auxiliary.LTCP.attributes.TcpListenerHost=127.0.0.1
jcs.auxiliary.LTCP.attributes.TcpListenerPort=0
jcs.auxiliary.LTCP.attributes.UdpDiscoveryEnabled=false
jcs.auxiliary.LTCP.attributes.IssueRemoveOnPut=false
`,
}

// Open starts a node with a local region ("tinylfu", "lru") or a "replicated" one.
// The lines of extra are appended to its cache.ccf.
func Open(kind string, maxObjects int, extra string) (*lateral.Node, *lateral.Region[string], error) {
	lines, ok := kinds[kind]
	if !ok {
		return nil, nil, fmt.Errorf("region %q is not one of tinylfu, lru, replicated", kind)
	}
	c, err := ccf.Parse(ccf.Source{Name: "bench.ccf", Data: fmt.Appendf(nil, `jcs.default=
jcs.region.Bench=
jcs.region.Bench.cacheattributes=org.apache.jcs.engine.CompositeCacheAttributes
jcs.region.Bench.cacheattributes.MaxObjects=%d
%s%s`, maxObjects, lines, extra)})
	if err != nil {
		return nil, nil, err
	}
	n, err := lateral.Open(context.Background(), lateral.Config{Service: "solo", Host: "bench", CCF: c,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError}))})
	if err != nil {
		return nil, nil, err
	}
	r, err := lateral.In(n, Region, lateral.Text)
	if err == nil {
		err = n.WaitReady(context.Background())
	}
	if err != nil {
		return nil, nil, errors.Join(err, n.Close())
	}
	return n, r, nil
}
