// SPDX-License-Identifier: Apache-2.0

package command

import (
	"context"
	"strconv"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/script"
	"lateral/internal/redis/wire"
)

// The commands in this file concern the client rather than data. They can also appear in scripts
// and transactions, and so may run on another host. The Host interface hides the differences.

var serviceCommands = []Command{
	{Name: "PING", Arity: -1, Flags: Subscriber | Probe, Control: runPing,
		Usage: "[message]", Summary: "replies with PONG"},
	{Name: "ECHO", Arity: 2, Run: runEcho,
		Usage: "message", Summary: "returns the message"},
	{Name: "SELECT", Arity: 2, Flags: Selects, Run: runSelect,
		Usage: "database", Summary: "selects a database"},
	{Name: "TIME", Arity: 1, Run: runTime,
		Summary: "returns the time of this host's clock"},
	{Name: "LOLWUT", Arity: -1, Run: runLolwut,
		Usage: "[VERSION version]", Summary: "returns the version of Redis that Lateral reports"},
	{Name: "WAIT", Arity: 3, Control: runWait,
		Usage: "numreplicas timeout", Summary: "waits for this client's writes to be replicated, and returns the number of other hosts that have them"},
	{Name: "WAITAOF", Arity: 4, Control: runWaitAOF,
		Usage: "numlocal numreplicas timeout", Summary: "waits for this client's writes to be synced to disk, and returns the number of hosts that have synced them"},
}

var watchCommands = []Command{
	{Name: "WATCH", Arity: -2, Flags: Watches | NoQueue | NoScript, Keys: allKeys, Control: runWatch,
		Usage: "key [key …]", Summary: "makes EXEC fail if a key is changed on any host"},
	{Name: "UNWATCH", Arity: 1, Flags: NoScript, Control: runUnwatch,
		Summary: "stops watching all keys"},
}

var publishCommands = []Command{
	{Name: "PUBLISH", Arity: 3, Flags: MayReplicate, Control: publish{}.run,
		Usage: "channel message", Summary: "sends a message to the subscribers on all hosts, and returns their number"},
	{Name: "SPUBLISH", Arity: 3, Flags: MayReplicate, Keys: oneKey, Control: publish{shard: true}.run,
		Usage: "channel message", Summary: "sends a message to a shard channel"},
}

func runPing(r *Runner, w *wire.Writer, args [][]byte) error {
	if len(args) > 2 {
		return ErrArity
	}
	var message []byte
	if len(args) == 2 {
		message = args[1]
	}
	switch {
	case r.Host.Subscribed() && !w.RESP3: // a subscribed RESP2 client parses every reply as a pub/sub message
		w.Array(2)
		w.Bulk("pong")
		w.Bytes(message)
	case len(args) == 2:
		w.Bytes(message)
	default:
		w.Simple("PONG")
	}
	return nil
}

func runEcho(_ *keyspace.Session, w *wire.Writer, args [][]byte) error {
	w.Bytes(args[1])
	return nil
}

func runSelect(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	n, err := parseDatabase(args[1])
	if err != nil {
		return err
	}
	w.OK()
	return ks.Select(n)
}

func runTime(ks *keyspace.Session, w *wire.Writer, _ [][]byte) error {
	now := ks.ClientTime()
	w.Array(2)
	w.Bulk(strconv.FormatInt(now.Unix(), 10))
	w.Bulk(strconv.Itoa(now.Nanosecond() / 1000))
	return nil
}

func runLolwut(_ *keyspace.Session, w *wire.Writer, args [][]byte) (err error) {
	if len(args) > 2 && isWord(args[1], "version") {
		_, err = ParseInt(args[2])
	}
	w.Verbatim("Redis ver. " + script.RedisVersion + "\n")
	return err
}

const maxReplicas = 1 << 20

func runWait(r *Runner, w *wire.Writer, args [][]byte) error {
	want, err := parseReplicas(args[1])
	if err != nil {
		return err
	}
	return waitFor(r, args[2], func(ctx context.Context) error {
		w.Int(int64(r.Session.Acknowledged(ctx, want)))
		return nil
	})
}

const errNumLocal = wire.Error("ERR value is out of range, value must between 0 and 1")

func runWaitAOF(r *Runner, w *wire.Writer, args [][]byte) error {
	local, err := ParseInt(args[1])
	if err != nil {
		return err
	}
	if local < 0 || local > 1 {
		return errNumLocal
	}
	want, err := parseReplicas(args[2])
	if err != nil {
		return err
	}
	return waitFor(r, args[3], func(ctx context.Context) error {
		own, others, err := r.Session.Synced(ctx, int(local), want)
		if err != nil {
			return err
		}
		w.Array(2)
		w.Int(int64(own))
		w.Int(int64(others))
		return nil
	})
}

func parseReplicas(word []byte) (int, error) {
	n, err := ParseInt(word)
	if err == nil && (n < 0 || n > maxReplicas) {
		return 0, errPositive
	}
	return int(n), err
}

// waitFor calls wait with a context that ends after the timeout given in milliseconds (0 means no
// timeout), or on CLIENT UNBLOCK.
func waitFor(r *Runner, milliseconds []byte, wait func(context.Context) error) error {
	timeout, err := ParseMilliseconds(milliseconds)
	if err != nil {
		return err
	}
	ctx := r.Session.Context()
	// Do not wait inside a transaction or script, which would block all other clients.
	if r.Session.Transaction().Active() {
		timeout = -1
	}
	if timeout != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	ctx, done := r.Host.Interruptible(ctx)
	defer done()
	err = wait(ctx)
	if context.Cause(ctx) == ErrUnblocked {
		return ErrUnblocked
	}
	return err
}

func runWatch(r *Runner, w *wire.Writer, args [][]byte) error { return r.Host.Watch(w, args[1:]) }

func runUnwatch(r *Runner, w *wire.Writer, _ [][]byte) error {
	r.Host.Unwatch()
	w.OK()
	return nil
}

// A publish implements PUBLISH or SPUBLISH.
type publish struct{ shard bool }

func (p publish) run(r *Runner, w *wire.Writer, args [][]byte) error {
	receivers, err := r.Host.Publish(args, p.shard)
	w.Int(int64(receivers))
	return err
}
