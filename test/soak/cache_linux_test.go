// SPDX-License-Identifier: Apache-2.0

//go:build ci

package soak

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"lateral/internal/testutil/oneserver"
)

// The cached pages do not all fit in memory. Half of the requests go to a few hot pages.
const (
	pages    = 12_000
	hotPages = 10
	pageSize = 4000
)

// A cacheLedger knows which versions of each page a read may find. Any page may be missing.
type cacheLedger struct {
	hits, misses atomic.Int64

	mu    sync.Mutex
	pages [pages]pageVersions
	swept int // the last page that fillCache wrote
}

type pageVersions struct {
	known, begun int  // the newest version acknowledged or read, and the newest version sent
	claimed      bool // a write is in flight or in doubt, so a second write's order would be unknown
}

func pageKey(page int) string { return fmt.Sprint("page:", page) }

func pageText(page, version int) string {
	line := fmt.Sprintf("%d of page %d\n", version, page)
	return strings.Repeat(line, pageSize/len(line))
}

// claim returns the version to write, or 0 if the page must not be written now.
func (l *cacheLedger) claim(page int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := &l.pages[page]
	if p.claimed {
		return 0
	}
	p.claimed = true
	p.begun++
	return p.begun
}

func (l *cacheLedger) written(page, version int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pages[page].known, l.pages[page].claimed = version, false
}

func (l *cacheLedger) endDoubts() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for page := range l.pages {
		l.pages[page].claimed = false
	}
}

func (l *cacheLedger) known(page int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pages[page].known
}

// found checks that a read returned an intact page whose version is at least known and has been sent.
func (l *cacheLedger) found(page, known int, text string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := &l.pages[page]
	var version int
	_, err := fmt.Sscan(text, &version)
	if err != nil || version < known || version > p.begun || text != pageText(page, version) {
		return oneserver.Wrong("page %d has %d bytes that begin with %.40q, want a version from %d to %d", page, len(text), text, known, p.begun)
	}
	p.known = max(p.known, version)
	return nil
}

// useCache reads and checks a random page. It writes a new version after a miss, and after a quarter of the hits.
func (c *client) useCache(conn *redis.Client) error {
	ctx, page := context.Background(), c.rnd.IntN(pages)
	if c.rnd.IntN(2) == 0 {
		page %= hotPages
	}
	known := c.cache.known(page)
	text, err := conn.Get(ctx, pageKey(page)).Result()
	switch {
	case err == redis.Nil:
		c.cache.misses.Add(1)
	case err != nil:
		return err
	default:
		c.cache.hits.Add(1)
		err = c.cache.found(page, known, text)
		if err != nil || c.rnd.IntN(4) > 0 {
			return err
		}
	}
	return c.cache.write(ctx, conn, page)
}

// write gives pages a new version in one pipeline.
func (l *cacheLedger) write(ctx context.Context, conn *redis.Client, pages ...int) error {
	versions, pipeline := map[int]int{}, conn.Pipeline()
	for _, page := range pages {
		if version := l.claim(page); version > 0 {
			versions[page] = version
			pipeline.Set(ctx, pageKey(page), pageText(page, version), 0)
		}
	}
	if _, err := pipeline.Exec(ctx); err != nil {
		return err
	}
	for page, version := range versions {
		l.written(page, version)
	}
	return nil
}

// fillCache writes the given number of bytes to the cache as fast as the host accepts them.
func (s *soak) fillCache(h *host, bytes int) {
	s.T.Helper()
	ledger := &s.traffic.cache
	s.use(h, cacheDB, func(ctx context.Context, conn *redis.Client) error {
		var batch [128]int
		for range bytes / pageSize / len(batch) {
			for i := range batch {
				ledger.swept = (ledger.swept + 1) % pages
				batch[i] = ledger.swept
			}
			if err := ledger.write(ctx, conn, batch[:]...); err != nil {
				return fmt.Errorf("filling the cache: %w", err)
			}
		}
		return nil
	})
}
