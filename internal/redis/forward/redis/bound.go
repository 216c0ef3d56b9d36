// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"
	"errors"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A BoundRequest is a command or transaction that runs on the primary although it needs this member: its map of
// databases, its regions of other modes, or the client's connection. The primary is sent a keyspace.Export. When
// it has committed, this member makes the writes to those regions, and runs the commands of the connection.
type BoundRequest struct {
	Target forward.Target // of NewTarget
	Sender *forward.Sender
	Runner *command.Runner
	Out    *wire.Writer

	Requests []command.Request
	Multi    bool
	Watched  keyspace.Watchlist
	// Read is called with each key that was read. changed reports whether it has been written since. Read may be nil.
	Read func(key keyspace.Key, changed func() bool)

	watchlist *keyspace.Watchlist // is given the versions that were read; see Watch
}

// maxRounds bounds how often a request is sent with further keys.
const maxRounds = 100

var errRounds = errors.New("the script keeps finding further keys outside ordered regions; name them in KEYS (nothing was written)")

// annexTarget is a Target that sends an annex.
type annexTarget struct {
	forward.Target
	annex annex
}

func (t *annexTarget) AppendSettings(b []byte, ks *keyspace.Session) []byte {
	return t.annex.append(t.Target.AppendSettings(b, ks))
}

// Run answers the request. A command that would block answers null, as in a transaction.
func (b *BoundRequest) Run() {
	export, err := keyspace.BeginExport(b.Runner.Session)
	defer export.End()
	if err != nil {
		b.Target.Fail(b.Sender, forward.Unit{Multi: b.Multi}, err)
		return
	}
	watched, changed := b.Watched.AppendOrdered(nil)
	if changed {
		b.Out.NullArray()
		return
	}
	u, protocols := b.prepare(export)
	target := &annexTarget{b.Target, annex{tracks: b.Read != nil || b.watchlist != nil, protocols: protocols, watched: string(watched)}}
	from := len(b.Out.B)
	if err := b.send(target, u, export); err != nil {
		b.Out.Truncate(from)
		b.Target.Fail(b.Sender, u, err)
	}
}

// Watch answers WATCH on a member without a current copy. The versions of ordered keys are those that the primary
// reports for a read of them.
func (b *BoundRequest) Watch(watched *keyspace.Watchlist, keys [][]byte) {
	ks := b.Runner.Session
	read := [][]byte{[]byte("EXISTS")}
	for _, name := range keys {
		if key := ks.Key(name); key.Region.Ordered && !watched.Has(key) { // one that is watched keeps its older version
			read = append(read, name)
		}
	}
	if err := watched.Add(ks, keys); err != nil {
		b.Runner.Fail(b.Out, err)
		return
	}
	for _, name := range read[1:] {
		watched.Fail(ks.Key(name)) // without an answer, the transaction that follows must not run unguarded
	}
	from := len(b.Out.B)
	if len(read) > 1 {
		b.Requests, b.watchlist = []command.Request{{Command: b.Runner.Table.Lookup(read[0]), Args: read}}, watched
		b.Run()
	}
	if len(read) == 1 || bytes.HasPrefix(b.Out.B[from:], []byte(":")) {
		b.Out.Truncate(from)
		b.Out.OK()
	}
}

// placeholder is sent in place of a command of the connection.
var placeholder = [][]byte{[]byte("PING")}

// prepare exports the keys that the commands name, and returns these as the primary needs them.
func (b *BoundRequest) prepare(export *keyspace.Export) (u forward.Unit, protocols string) {
	ks := b.Runner.Session
	u.Multi = b.Multi
	var versions []byte
	version := 2 + commandcodec.Flag(b.Out.RESP3)
	command.Preview(ks, b.Requests, func(q command.Request) error {
		args := q.Args
		if q.Command.ReadsKeys(args) {
			for key := range q.Command.Keys.In(args) {
				export.Add(ks.Key(key))
			}
		}
		if q.Command.ForForwarding != nil {
			args = q.Command.ForForwarding(b.Runner, args)
		}
		if q.Command.Has(command.Connection) {
			args, version = placeholder, protocolAfter(q, version)
		}
		u.Commands, versions = append(u.Commands, args), append(versions, version)
		return nil
	})
	return u, string(versions)
}

func protocolAfter(q command.Request, before byte) byte {
	if !q.Command.Has(command.Negotiates) || len(q.Args) < 2 {
		return before
	}
	if n, _ := wire.ParseInt(q.Args[1]); n == 2 || n == 3 {
		return byte(n)
	}
	return before
}

func (b *BoundRequest) send(target *annexTarget, u forward.Unit, export *keyspace.Export) error {
	for range maxRounds {
		encoded, err := export.Encode()
		if err != nil {
			return err
		}
		target.annex.export = borrow.String(encoded)
		var r boundResult
		err = b.Sender.Exchange(target, u, func(reply string) (err error) {
			r, err = decodeResult(reply, len(u.Commands))
			switch {
			case err != nil:
				return errors.Join(cache.ErrInDoubt, err)
			case r.missing != "":
				return export.AddMissing(r.missing)
			}
			return export.Commit(r.writes, func() { b.answer(&u, &r) })
		})
		if err != nil || r.missing == "" {
			return err
		}
	}
	return errRounds
}

// answer goes through the commands in their order, since one may change how the next is tracked.
func (b *BoundRequest) answer(u *forward.Unit, r *boundResult) {
	from := len(b.Out.B)
	if len(r.parts) == 0 {
		b.Sender.WriteReply(u, r.reply)
	} else if b.Multi {
		b.Out.Array(len(r.parts))
	}
	for i, p := range r.parts {
		if q := b.Requests[i]; q.Command.Has(command.Connection | command.Selects) {
			b.Runner.Run(q.Command, b.Out, q.Args)
		} else {
			b.Sender.WriteReply(u, r.replyOf(i))
		}
		b.reportReads(p.reads)
	}
	if r.failure != "" {
		b.Out.Truncate(from)
		b.Sender.WriteReply(u, r.failure)
	}
}

func (b *BoundRequest) reportReads(reads []byte) {
	space := b.Runner.Session.Keyspace()
	if b.watchlist != nil {
		b.watchlist.Adopt(space, borrow.String(reads))
	}
	for in := (valuecodec.Reader{Rest: borrow.String(reads)}); in.Rest != "" && b.Read != nil; {
		again := in
		key, _ := space.ReadVersion(&in)
		if in.Bad != "" {
			return
		}
		b.Read(key, func() bool {
			_, changed := space.ReadVersion(&again)
			return changed
		})
	}
}
