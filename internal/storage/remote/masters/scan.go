// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/format"
)

// A Scan cursor holds the SCAN cursor of one master in its upper bits. The low masterBits hold the
// index of that master plus a checksum of the list of masters, so that a scan restarts if the list
// has changed.
const (
	masterBits = 13
	masterMask = 1<<masterBits - 1
	cursorBits = 32
	maxScanned = 4096 // the largest COUNT of one SCAN request
	walkPage   = 1024
)

// Scan returns about n keys that begin with prefix, with the prefix removed, and the next cursor,
// which is 0 at the end. A cursor has 45 bits, and is valid on every host. A key may be returned
// twice.
func (c *Client) Scan(ctx context.Context, prefix string, cursor uint64, n int) (keys []string, next uint64, err error) {
	masters, err := c.awaitMasters(ctx)
	if err != nil {
		return nil, 0, err
	}
	sum := uint64(crc32.ChecksumIEEE([]byte(strings.Join(masters, ","))))%(masterMask-maxNodes) + 1
	index, at := cursor&masterMask-sum, cursor>>masterBits
	if index >= uint64(len(masters)) {
		index, at = 0, 0
	}
	keys, at, err = scanPage(at, min(max(n, 1), maxScanned), func(from uint64, count int) ([]string, uint64, error) {
		return c.scanMaster(ctx, masters[index], prefix, from, count)
	})
	if at == 0 {
		index++
	}
	if err != nil || index == uint64(len(masters)) {
		return keys, 0, err
	}
	return keys, at<<masterBits | (index + sum), nil
}

// scanPage scans one master from the given cursor, and returns a next cursor that fits into
// cursorBits, or 0 if the scan is complete.
//
// Redis clients need a cursor that fits into a double. Valkey's cursor has 64 bits, and exceeds 32
// when one slot of a Cluster has millions of keys. scanPage then keeps scanning until it reaches a
// cursor that fits.
//
// That happens soon, because Valkey increments the highest bit of the bucket number first. With k
// bits too many, every 2^k-th bucket has a cursor that fits. As a last resort scanPage clears the
// high bits. This moves the cursor back to the last such bucket, which repeats keys but skips none.
func scanPage(from uint64, count int, scan func(from uint64, count int) ([]string, uint64, error)) (keys []string, next uint64, err error) {
	const singleSteps, mask = 32, 1<<cursorBits - 1
	keys, next, err = scan(from, count)
	for step := 0; err == nil && next > mask; step++ {
		count = 1 // one bucket at a time, so as not to pass a cursor that fits
		if step >= singleSteps {
			if next&mask != from {
				return keys, next & mask, nil
			}
			count = walkPage
		}
		var more []string
		more, next, err = scan(next, count)
		keys = append(keys, more...)
	}
	return keys, next, err
}

// awaitMasters returns the addresses of the masters. If no layout is known yet, it waits for one by
// sending a read, so that the first listing after a start does not fail.
func (c *Client) awaitMasters(ctx context.Context) (masters []string, err error) {
	c.AwaitLayout(ctx)
	if c.Layout().Mode == "" {
		err = c.Do(ctx, Command{"HKEYS", c.OwnerKey()})[0].Err
	}
	return c.Layout().Masters, err
}

func (c *Client) scanMaster(ctx context.Context, addr, prefix string, at uint64, n int) (keys []string, next uint64, err error) {
	scan := Command{"SCAN", strconv.FormatUint(at, 10), "MATCH", format.Glob(prefix) + "*", "COUNT", strconv.Itoa(n)}
	reply := c.askMaster(ctx, addr, scan)
	page, err := reply.AsScanEntry()
	for i, key := range page.Elements {
		page.Elements[i] = strings.TrimPrefix(key, prefix)
	}
	return page.Elements, page.Cursor, cmp.Or(reply.Err, err)
}

// askMaster sends a command without a key to one master. It retries while the server answers with a
// transient error, as a demoted master does during its full sync. It gives up with ErrDown
// after Config.Timeout, or as soon as the layout no longer lists that master.
func (c *Client) askMaster(ctx context.Context, addr string, command Command) Reply {
	for began := time.Now(); ; sleep.For(ctx, RetryDelay(began)) {
		replies, _ := c.attempt(ctx, addr, c.maxWait(), []Command{command}, []int{0})
		reply := replies[0]
		refused := IsTransient(reply.Err) && !errors.Is(reply.Err, ErrDown)
		if !refused || time.Since(began) >= c.Timeout || !slices.Contains(c.Layout().Masters, addr) {
			reply.Err = asOutage(reply.Err)
			return reply
		}
	}
}

// ErrMoved means that a walk has covered all masters, but may have missed keys because slots or
// masters changed meanwhile.
var ErrMoved = errors.New("the remote tier has changed a master or is moving slots")

// ErrSkipped means that a walk has skipped masters that were failing for Config.Timeout, or found
// no masters.
var ErrSkipped = errors.New("not all keys can be read")

// Walk passes each key that begins with prefix to the callback, once and with the prefix removed.
// If a master fails, Walk continues with the other masters, and returns the error at the end.
func (c *Client) Walk(ctx context.Context, prefix string, page func(keys []string) error) error {
	var failure, skipped error
	masters, err := c.awaitMasters(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrSkipped, err)
	}
	before, settled := c.placement(ctx)
	for _, addr := range masters {
		if f := c.failureOf(addr); f.Exceeds(c.Timeout) {
			skipped = fmt.Errorf("%w: %w", ErrSkipped, f.Err)
			continue
		}
		var seen recentKeys
		for at, first := uint64(0), true; first || at != 0; first = false {
			keys, next, err := c.scanMaster(ctx, addr, prefix, at, walkPage)
			at, failure = next, cmp.Or(failure, err)
			if err := page(slices.DeleteFunc(keys, seen.repeats)); err != nil {
				return err
			}
		}
	}
	failure = cmp.Or(failure, skipped)
	after, stillSettled := c.placement(ctx)
	if failure == nil && (before != after || !settled || !stillSettled || !slices.Equal(masters, c.Layout().Masters)) {
		return ErrMoved
	}
	return failure
}

// placement returns a fingerprint that changes when slots move or a master restarts. It asks each
// master, since other nodes learn of a master's slot changes only later. settled means that the
// masters agree, and that no slot is moving.
func (c *Client) placement(ctx context.Context) (text string, settled bool) {
	layout := c.Layout()
	text, settled = fmt.Sprint(layout.ranges), c.Failure().Err == nil
	for i := 0; i < len(layout.Masters) && settled; i++ {
		addr := layout.Masters[i]
		about, _ := c.hello(ctx, addr)
		text += " " + about["id"] // the connection ID, which changes when the client has to reconnect
		if layout.Mode != "cluster" {
			break
		}
		own, nodes, err := c.askNode(ctx, endpoint{addr, forReads})
		settled = err == nil && slices.Equal(own.Claims.Routes(), layout.ranges) && !nodes.Own().Moving
	}
	return text, settled
}

// recentKeys remembers the latest keys of a scan, to filter out duplicates. SCAN repeats keys when
// the server's table shrinks, but only keys from the buckets that were merged with the bucket at
// its cursor. Those are the keys that it returned last.
type recentKeys struct{ newer, older map[string]bool }

// repeats records a key, and reports whether it was seen before.
func (r *recentKeys) repeats(key string) bool {
	const generation = 8 * walkPage
	if r.newer[key] || r.older[key] {
		return true
	}
	if r.newer == nil || len(r.newer) >= generation {
		r.newer, r.older = map[string]bool{}, r.newer
	}
	r.newer[key] = true
	return false
}
