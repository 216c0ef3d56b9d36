// SPDX-License-Identifier: Apache-2.0

package redis

import (
	"bytes"
	"cmp"
	"errors"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/commandcodec"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A BoundRequest is a command or transaction that must run on the primary but also needs something
// from this host: its database map, its regions of other modes, or the client's connection. The
// request is sent with a keyspace.Export. After the primary has committed, this host applies the
// writes to its own regions and runs the connection commands.
type BoundRequest struct {
	Target forward.Target // the primary, as returned by NewTarget
	Sender *forward.Sender
	Runner *command.Runner
	Out    *wire.Writer

	Requests []command.Request
	Multi    bool
	Watched  keyspace.Watchlist
	// Read, if not nil, is called with each key that the request read. changed reports whether the
	// key has been written since.
	Read func(key keyspace.Key, changed func() bool)

	// Original holds the commands as the client sent them, if they differ from Requests. Record counts
	// these.
	Original []command.Request

	watchlist *keyspace.Watchlist // if not nil, receives the versions that were read; see Watch

	// The results of the last Run, for Record.
	answered    bool
	measurement forward.Measurement
	reply       string           // the reply from the primary
	local       []command.Sample // the commands that ran on this host
}

// maxRounds bounds how often a request is sent again because the primary needs more of this host's
// keys.
const maxRounds = 100

var errRounds = errors.New("the script keeps finding more keys outside ordered regions; list them in KEYS (nothing was written)")

// An annexTarget is a Target that adds the extra data of a BoundRequest (the annex) to each
// request.
type annexTarget struct {
	forward.Target
	annex annex
}

func (t *annexTarget) AppendSettings(b []byte, ks *keyspace.Session) []byte {
	return t.annex.append(t.Target.AppendSettings(b, ks))
}

// Run runs the request and writes its reply. A command that would block replies with null, as in a
// transaction. The caller must call Record after the last Run.
func (b *BoundRequest) Run() {
	b.answered, b.local = false, nil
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
	target := &annexTarget{b.Target, annex{protocols: protocols, watched: string(watched)}}
	if b.watchlist != nil {
		target.annex.reports = reportsWatched
	} else if b.Read != nil {
		target.annex.reports = reportsVersions
	}
	from := len(b.Out.B)
	if err := b.send(target, u, export); err != nil {
		b.Out.Truncate(from)
		b.Target.Fail(b.Sender, u, err)
	}
}

// Record adds the measurement of the last Run to the client's statistics.
func (b *BoundRequest) Record() {
	u := forward.Unit{Multi: b.Multi, Requests: b.Requests}
	if b.Original != nil {
		u.Requests = b.Original
	}
	if b.answered {
		b.Sender.Record(&u, b.measurement, b.reply, b.local)
	}
}

// Watch implements WATCH on a host that is not an in-sync replica. It gets the versions of database
// keys from the primary, by sending EXISTS for them and asking for the versions read.
func (b *BoundRequest) Watch(watched *keyspace.Watchlist, keys [][]byte) {
	ks := b.Runner.Session
	read := [][]byte{[]byte("EXISTS")}
	for _, name := range keys {
		if key := ks.Key(name); key.Region.Ordered && !watched.Has(key) { // A key that is already watched keeps its older version.
			read = append(read, name)
		}
	}
	if err := watched.Add(ks, keys); err != nil {
		b.Runner.Fail(b.Out, err)
		return
	}
	for _, name := range read[1:] {
		// Mark the key as changed until the primary answers, so that the following transaction
		// cannot run unguarded.
		watched.Fail(ks.Key(name))
	}
	from := len(b.Out.B)
	if len(read) > 1 {
		b.Requests, b.watchlist = []command.Request{{Command: b.Runner.Table.Lookup(read[0]), Args: read}}, watched
		b.Run()
		watch := append([][]byte{[]byte("WATCH")}, keys...)
		b.Original = []command.Request{{Command: b.Runner.Table.Lookup(watch[0]), Args: watch}}
		b.Record()
	}
	// If EXISTS succeeded, replace its integer reply with OK. An error reply stays.
	if len(read) == 1 || bytes.HasPrefix(b.Out.B[from:], []byte(":")) {
		b.Out.Truncate(from)
		b.Out.OK()
	}
}

// placeholder is sent to the primary instead of a command that needs the client's connection, such
// as CLIENT. That command runs on the client's host afterwards.
var placeholder = [][]byte{[]byte("PING")}

// needsPlaceholder reports whether a command runs only on the client's host. A change of the libraries
// runs on both hosts; see command.LibraryDraft.
func needsPlaceholder(q command.Request) bool {
	return q.Command.Has(command.Connection) && !q.Command.ChangesLibraries(q.Args)
}

// prepare adds the keys that the commands read to export, and builds the unit for the primary.
// protocols has one byte per command: its RESP version, which HELLO can change within a
// transaction.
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
		if needsPlaceholder(q) {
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

// send sends the request until the primary reports no more missing keys. It then commits the
// returned writes and writes the reply.
func (b *BoundRequest) send(target *annexTarget, u forward.Unit, export *keyspace.Export) error {
	for range maxRounds {
		encoded, err := export.Encode()
		if err != nil {
			return err
		}
		target.annex.export = borrow.String(encoded)
		var r boundResult
		err = b.Sender.Exchange(target, u, func(reply string, m forward.Measurement) (err error) {
			b.measurement = m
			r, err = decodeResult(reply, len(u.Commands))
			switch {
			case err != nil:
				return errors.Join(cache.ErrInDoubt, err)
			case r.missing != "":
				return export.AddMissing(r.missing)
			}
			return export.Commit(r.writes, func() { b.answer(&r) })
		})
		if err != nil || r.missing == "" {
			return err
		}
	}
	return errRounds
}

// answer writes the replies, and runs the commands that need the client's connection. It keeps the
// commands in order, because a command such as CLIENT CACHING changes how the next command's reads
// are tracked.
func (b *BoundRequest) answer(r *boundResult) {
	b.answered, b.reply = true, cmp.Or(r.failure, r.reply)
	from := len(b.Out.B)
	if len(r.parts) == 0 {
		b.Sender.WriteReply(r.reply, b.measurement)
	} else if b.Multi {
		b.Out.Array(len(r.parts))
	}
	for i, p := range r.parts {
		if q := b.Requests[i]; q.Command.Has(command.Connection | command.Selects) {
			b.runLocally(q, i+1)
		} else {
			b.Sender.WriteReply(r.replyOf(i), b.measurement)
		}
		b.reportReads(p.reads)
	}
	if r.failure != "" {
		b.Out.Truncate(from)
		b.Sender.WriteReply(r.failure, forward.Measurement{})
	}
}

// runLocally runs the command at a position of the transaction on this host. If the primary has run a
// placeholder for it, the local measurement replaces the placeholder's. Otherwise the primary has
// already measured the command, and counted its error.
func (b *BoundRequest) runLocally(q command.Request, position int) {
	if !needsPlaceholder(q) {
		countError := b.Out.Failed
		b.Out.Failed = nil
		b.Runner.Run(q.Command, b.Out, q.Args)
		b.Out.Failed = countError
		return
	}
	from, began := len(b.Out.B), keyspace.Monotonic()
	b.Runner.Run(q.Command, b.Out, q.Args)
	s := command.Sample{Command: q.Command, Count: 1, Took: keyspace.Monotonic() - began, Nested: true, Position: position, Args: q.Args}
	if command.IsError(b.Out.B, from) {
		s.Failed = 1
	}
	b.local = append(b.local, s)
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
