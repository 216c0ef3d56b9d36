// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/valkey-io/valkey-go"

	"lateral/internal/base/sleep"
)

// ErrDown is wrapped by the error of a request while the server does not answer.
var ErrDown = errors.New("the remote tier does not answer")

// A Command is a command name followed by its arguments. Client.Do treats the first argument as the
// key.
type Command []string

// A Reply has a message or an error. An error of the network wraps ErrDown.
type Reply struct {
	valkey.ValkeyMessage
	Err error
}

// Strings returns the items of an array, or none after an error.
func (r *Reply) Strings() []string {
	items, _ := r.AsStrSlice()
	return items
}

// text returns a string, or "" after an error.
func (r *Reply) text() string {
	if r.Err != nil {
		return ""
	}
	text, _ := r.ToString()
	return text
}

// FirstError returns the first error among the replies, or nil.
func FirstError(replies []Reply) (err error) {
	for i := range replies {
		err = cmp.Or(err, replies[i].Err)
	}
	return err
}

// Is reports whether err is an error reply from a server with one of the given codes.
func Is(err error, codes ...string) bool {
	answer, answered := errors.AsType[*valkey.ValkeyError](err)
	if !answered {
		return false
	}
	code, _, _ := strings.Cut(answer.Error(), " ")
	return slices.Contains(codes, code)
}

// IsTransient reports whether an error is transient, as is usual during a failover, a restart or a
// resharding.
func IsTransient(err error) bool {
	return errors.Is(err, ErrDown) || Is(err, "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY")
}

// maxWait is how long a connection may make no progress before it counts as dead.
func (c *Client) maxWait() time.Duration { return max(c.Timeout, c.Silent) }

// pipeline sends small commands on the shared connection, and follows no redirection.
func (c *Client) pipeline(ctx context.Context, addr string, commands ...Command) []Reply {
	return c.exchange(ctx, endpoint{addr, forReads}, c.maxWait(), commands...)
}

// exchange sends commands on one connection, and follows no redirection. It fails when the connection has made no
// progress for the time maxWait.
func (c *Client) exchange(ctx context.Context, to endpoint, maxWait time.Duration, commands ...Command) []Reply {
	conn := c.connectionTo(to)
	if conn == nil {
		return unanswered(len(commands), net.ErrClosed)
	}
	if to.purpose == forUploads {
		maxWait += drainTime(sizeOf(commands))
	}
	ctx, stop := conn.watchProgress(ctx, maxWait)
	defer stop()
	select {
	case <-conn.dialled:
	case <-ctx.Done():
		return unanswered(len(commands), fmt.Errorf("%s: %w", to.addr, context.Cause(ctx)))
	}
	built, replies := make([]valkey.Completed, len(commands)), make([]Reply, len(commands))
	for i, command := range commands {
		built[i] = conn.client.B().Arbitrary(command...).Build()
	}

	// Close a dead connection, so that the next request opens a new one. Also close the connection of an abandoned
	// upload, which would otherwise keep using bandwidth, and of a lookup, whose deadline is shorter than maxWait.
	keepOpen := context.AfterFunc(ctx, func() {
		dead := context.Cause(ctx) == errNoProgress && maxWait >= c.maxWait()
		if dead || to.purpose == forUploads || to.purpose == forLookups {
			conn.closeSocket()
		}
	})
	for i, result := range conn.client.DoMulti(ctx, built...) {
		message, err := result.ToMessage()
		if result.NonValkeyError() != nil {
			err = fmt.Errorf("%w: %s: %v", ErrDown, to.addr, cmp.Or(context.Cause(ctx), err))
		} else if err != nil {
			err = fmt.Errorf("%s: %w", to.addr, err)
		}
		replies[i] = Reply{message, err}
	}
	if ctx.Err() == nil {
		keepOpen()
		conn.replyBytes.Store(0)
	}
	return replies
}

func sizeOf(commands []Command) (bytes int) {
	for _, command := range commands {
		for _, word := range command {
			bytes += len(word)
		}
	}
	return bytes
}

func unanswered(commands int, why error) []Reply {
	if !errors.Is(why, ErrDown) {
		why = fmt.Errorf("%w: %v", ErrDown, why)
	}
	return slices.Repeat([]Reply{{Err: why}}, commands)
}

// Send sends a pipeline of small commands to a master, on a connection that reads do not use.
// Valkey runs them in order.
func (c *Client) Send(ctx context.Context, addr string, commands ...Command) []Reply {
	return c.send(ctx, endpoint{addr, forBatches}, c.maxWait(), commands)
}

// Upload sends a pipeline with large values to a master, on a separate connection. Canceling ctx
// aborts the transfer.
func (c *Client) Upload(ctx context.Context, addr string, commands ...Command) []Reply {
	return c.send(ctx, endpoint{addr, forUploads}, c.maxWait(), commands)
}

// send sends a pipeline, and follows ASK once, for the keys of a slot that is moving. MOVED only
// triggers a refresh of the layout.
func (c *Client) send(ctx context.Context, first endpoint, maxWait time.Duration, commands []Command) []Reply {
	replies, addr := c.exchange(ctx, first, maxWait, commands...), first.addr
	asked := map[string][]int{}
	for i := range replies {
		switch err := replies[i].Err; {
		case err == nil:
		case Is(err, "ASK"):
			to := redirectedTo(err, addr)
			asked[to] = append(asked[to], i)
		// Ask the new master for the layout, since other nodes may not know of the change yet.
		case Is(err, "MOVED"):
			c.setSource(redirectedTo(err, addr))
			c.Refresh()
		case IsTransient(err):
			c.Refresh()
		}
	}
	for to, indexes := range asked {
		var again []Command
		for _, i := range indexes {
			again = append(again, Command{"ASKING"}, commands[i])
		}
		answers := c.exchange(ctx, endpoint{to, first.purpose}, maxWait, again...)
		for n, i := range indexes {
			replies[i] = Reply{answers[2*n+1].ValkeyMessage, FirstError(answers[2*n : 2*n+2])}
		}
	}
	return replies
}

// redirectedTo returns the address in a MOVED or ASK error, such as "MOVED SLOT HOST:PORT". In
// these errors an IPv6 host has no brackets, and an empty host means the server that replied.
func redirectedTo(err error, from string) string {
	to := err.Error()[strings.LastIndex(err.Error(), " ")+1:]
	colon := strings.LastIndex(to, ":")
	sender, _, _ := net.SplitHostPort(from)
	return net.JoinHostPort(cmp.Or(strings.Trim(to[:max(colon, 0)], "[]?"), sender), to[colon+1:])
}

// leastPause and mostPause bound the backoff between retries.
const leastPause, mostPause = 5 * time.Millisecond, 200 * time.Millisecond

// RetryDelay returns the backoff before retrying a request that was first made at the given time.
func RetryDelay(since time.Time) time.Duration {
	return min(max(time.Since(since)/2, leastPause), mostPause)
}

// Do sends each command to the master of its key, and follows redirections. It retries after
// transient errors, and gives up with ErrDown after Config.Timeout, unless a reply is still
// arriving. Commands for a master that has already been failing for that long fail at once.
func (c *Client) Do(ctx context.Context, commands ...Command) []Reply {
	c.AwaitLayout(ctx)
	replies, began := unanswered(len(commands), ErrDown), time.Now()
	c.complete(ctx, commands, replies)
	// Overshooting the timeout suggests that this process was paused, and not that Valkey is down,
	// so try once more.
	if time.Since(began) > c.Timeout+leastPause {
		c.complete(ctx, commands, replies)
	}
	for i := range replies {
		replies[i].Err = asOutage(replies[i].Err)
	}
	return replies
}

// asOutage wraps a transient error that has outlasted all retries in ErrDown. To a caller, a
// Cluster that keeps redirecting or a server that is still loading is a tier that does not answer.
// Other errors are returned unchanged.
func asOutage(err error) error {
	if err == nil || !IsTransient(err) || errors.Is(err, ErrDown) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrDown, err)
}

// complete sends the commands whose replies hold a transient error, and retries them until
// Config.Timeout. It updates replies in place.
func (c *Client) complete(ctx context.Context, commands []Command, replies []Reply) {
	began := time.Now()
	left := func() time.Duration { return c.Timeout - time.Since(began) }
	for ctx.Err() == nil && left() > 0 {
		open := map[string][]int{}
		for i, command := range commands {
			if IsTransient(replies[i].Err) {
				addr := c.Layout().MasterOf(command[1])
				open[addr] = append(open[addr], i)
			}
		}
		again, maxWait := false, left()
		for addr, indexes := range open {
			answers, final := c.attempt(ctx, addr, maxWait, commands, indexes)
			for n, i := range indexes {
				replies[i] = answers[n]
			}
			c.followMoved(ctx, addr, maxWait, commands, replies, indexes, maxRedirections)
			for _, i := range indexes {
				again = again || (!final && IsTransient(replies[i].Err))
			}
		}
		if !again {
			break
		}
		sleep.For(ctx, min(RetryDelay(began), left()))
	}
}

// maxRedirections limits how often one attempt follows MOVED, since nodes that disagree may point at each other.
const maxRedirections = 3

// followMoved handles the MOVED replies among the commands at the given indexes. It resends each
// such command to the master named in the reply, and updates the reply. It does not wait for a new
// layout, because that lookup may be stuck on an unreachable node, or the request's deadline may be
// near.
func (c *Client) followMoved(ctx context.Context, from string, maxWait time.Duration, commands []Command, replies []Reply, indexes []int, hopsLeft int) {
	if hopsLeft == 0 {
		return
	}
	moved := map[string][]int{}
	for _, i := range indexes {
		if err := replies[i].Err; err != nil && Is(err, "MOVED") {
			to := redirectedTo(err, from)
			moved[to] = append(moved[to], i)
		}
	}
	for to, indexes := range moved {
		answers, _ := c.attempt(ctx, to, maxWait, commands, indexes)
		for n, i := range indexes {
			replies[i] = answers[n]
		}
		c.followMoved(ctx, to, maxWait, commands, replies, indexes, hopsLeft-1)
	}
}

// attempt sends the commands at the given indexes to one master. final means that a retry is
// pointless, because the master has been failing for Config.Timeout or the client is closed.
func (c *Client) attempt(ctx context.Context, addr string, maxWait time.Duration, commands []Command, indexes []int) (_ []Reply, final bool) {
	if f := c.failureOf(addr); addr == "" || f.Exceeds(c.Timeout) {
		return unanswered(len(indexes), f.Err), f.Exceeds(c.Timeout)
	}
	own := make([]Command, len(indexes))
	for n, i := range indexes {
		own[n] = commands[i]
	}
	to := endpoint{addr, forReads}
	if isUpload(own) {
		to.purpose = forUploads
	}
	return c.send(ctx, to, maxWait, own), c.connectionTo(to) == nil
}

// isUpload reports whether commands store large values. Size alone does not decide, because a
// pipeline of many reads can be as large, and must not wait behind an upload.
func isUpload(commands []Command) bool {
	return commands[0][0] == "HSET" && sizeOf(commands) > LargeBytes
}

// Replication is what INFO says about a server and its replicas.
type Replication struct {
	Run      string // run_id of the process
	History  string // master_replid; offsets are comparable only within one history
	IsMaster bool
	Offset   uint64 // master_repl_offset: the current end of the server's replication stream
	Syncs    uint64 // how often a replica has attached to this process
	// Acked has, for each connected replica, the offset that it has acknowledged. That is 0 during a full sync.
	Acked []uint64
	// PreviousHistory is master_replid2, or "". It is the replication ID that the server had before
	// a promotion or a partial sync gave it a new one.
	PreviousHistory string
}

// Replication parses the text. known is false if the server does not describe its replication.
func (i Info) Replication() (r Replication, known bool) {
	r = Replication{Run: i.Field("run_id"), History: i.Field("master_replid"), IsMaster: i.Field("role") == "master",
		Offset: i.Number("master_repl_offset"), Syncs: i.Number("sync_full") + i.Number("sync_partial_ok")}
	if previous := i.Field("master_replid2"); strings.Trim(previous, "0") != "" { // Valkey shows none as zeros
		r.PreviousHistory = previous
	}
	for n := range min(i.Number("connected_slaves"), maxNodes) {
		// The line is like slave0:ip=10.0.0.8,port=6379,state=online,offset=4711,lag=0.
		line := "," + i.Field("slave"+strconv.FormatUint(n, 10)) + ","
		var acked uint64
		if strings.Contains(line, ",state=online,") {
			_, rest, _ := strings.Cut(line, ",offset=")
			offset, _, _ := strings.Cut(rest, ",")
			acked, _ = strconv.ParseUint(offset, 10, 64)
		}
		r.Acked = append(r.Acked, acked)
	}
	return r, i.Field("role") != ""
}

// RequestAcks asks the replicas of a master to acknowledge their offsets now, which they otherwise
// do once a second. It does not wait: the next INFO shows the result.
//
// It sends WAIT, because a master requests acknowledgements whenever a WAIT blocks. WAIT would
// normally return at once here, since this connection has written nothing. Asking for more replicas
// than can exist makes it block.
func (c *Client) RequestAcks(ctx context.Context, addr string) {
	to := endpoint{addr, forAcks}
	conn := c.connectionTo(to)
	first := conn != nil && conn.probing.CompareAndSwap(false, true)
	if !first {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.connections == nil { // Close is already waiting for the tasks
		return
	}
	c.tasks.Go(func() {
		defer conn.probing.Store(false)
		c.exchange(ctx, to, c.maxWait(), Command{"WAIT", strconv.Itoa(maxNodes), "1"})
	})
}

// ErrFull has the text of the error that a server returns when it is over its maxmemory.
var ErrFull = errors.New("OOM command not allowed when used memory > 'maxmemory'")

// IsFull reports whether a server has refused a command because it is over its maxmemory. It
// searches the whole message, because Redis 6 prefixes errors from a script with their position.
func IsFull(err error) bool {
	return err != nil && strings.Contains(err.Error(), "OOM command not allowed")
}

// replaceScript stores a hash field even on a full server, if the value is at most 64 bytes larger
// than the hash's largest value. A full server refuses HSET, except in a script that has already
// run a write command. So the script first runs an HDEL that deletes nothing.
const replaceScript = `local fields, stored = redis.call('HKEYS', KEYS[1]), 0
for _, field in ipairs(fields) do stored = math.max(stored, redis.call('HSTRLEN', KEYS[1], field)) end
if #fields > 0 and #ARGV[2] <= stored + 64 then redis.call('HDEL', KEYS[1], '') end
return redis.pcall('HSET', KEYS[1], ARGV[1], ARGV[2])`

// ReplaceField returns a command that sets one hash field even on a full server, provided the value
// is at most 64 bytes larger than one that the hash already has. The caller then deletes the old
// field. This lets a client free memory by shrinking a value, for example by trimming a list.
func ReplaceField(key, field, value string) Command {
	return Command{"EVAL", replaceScript, "1", key, field, value}
}
