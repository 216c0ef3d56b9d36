// SPDX-License-Identifier: Apache-2.0

package command

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"

	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// Consumer groups share the entries of a stream among workers.
var streamGroupCommands = []Command{
	{Name: "XGROUP", Arity: -2, Flags: Write | Container, Keys: keyOfSubcommand, Run: runXGroup,
		Usage:   "CREATE|SETID|DESTROY|CREATECONSUMER|DELCONSUMER key group [id|$|consumer] [MKSTREAM] [ENTRIESREAD n]",
		Summary: "creates, moves or removes a consumer group or a consumer"},
	{Name: "XACK", Arity: -4, Flags: Write | Series, Keys: oneKey, Run: runXAck,
		Usage: "key group id [id …]", Summary: "acknowledges pending entries"},
	{Name: "XSETID", Arity: -3, Flags: Write | DenyOOM, Keys: oneKey, Run: runXSetID,
		Usage: "key id [ENTRIESADDED n] [MAXDELETEDID id]", Summary: "sets the last ID and the counters of a stream"},
}

const errGroupNeedsKey = wire.Error("ERR The XGROUP subcommand requires the key to exist. " +
	"Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.")

// errNoGroup returns the error for a missing group in a stream that exists. Redis uses a different
// text, errNoKeyOrGroup, in commands that do not distinguish a missing key.
func errNoGroup(key, group []byte) error {
	return wire.Error(fmt.Sprintf("NOGROUP No such consumer group '%s' for key name '%s'", group, key))
}

func errNoKeyOrGroup(key, group []byte) wire.Error {
	return wire.Error(fmt.Sprintf("NOGROUP No such key '%s' or consumer group '%s'", key, group))
}

// errOptions returns the error for invalid options of a subcommand.
func errOptions(args [][]byte) error {
	return wire.Error(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%.128s'. Try %s HELP.",
		args[1], bytes.ToUpper(args[0])))
}

// checkGroupsSupported returns an error if the region of key cannot have consumer groups, because
// its writes are not totally ordered.
func checkGroupsSupported(ks *keyspace.Session, key []byte) error {
	return ks.Key(key).Region.CheckOrder()
}

func runXGroup(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	var run Func
	switch sub, n := args[1], len(args); {
	case isWord(sub, "create") && n >= 5:
		run = createGroup
	case isWord(sub, "setid") && n >= 5:
		run = moveGroup
	case isWord(sub, "destroy") && n == 4:
		run = destroyGroup
	case isWord(sub, "createconsumer") && n == 5:
		run = createConsumer
	case isWord(sub, "delconsumer") && n == 5:
		run = deleteConsumer
	default:
		return ErrSubcommand
	}
	if err := checkGroupsSupported(ks, args[2]); err != nil {
		return err
	}
	return run(ks, w, args)
}

// groupOptions holds the options of XGROUP CREATE and XGROUP SETID.
type groupOptions struct {
	mkStream    bool
	entriesRead int64
}

func parseGroupOptions(args [][]byte, creates bool) (o groupOptions, err error) {
	o.entriesRead = collection.Unknown
	for rest := args[5:]; len(rest) > 0; rest = rest[1:] {
		switch {
		case creates && isWord(rest[0], "mkstream"):
			o.mkStream = true
		case isWord(rest[0], "entriesread") && len(rest) > 1:
			rest = rest[1:]
			o.entriesRead, err = ParseInt(rest[0])
			if err != nil {
				return o, err
			}
			if o.entriesRead < collection.Unknown {
				return o, wire.Error("ERR value for ENTRIESREAD must be positive or -1")
			}
		default:
			return o, errOptions(args)
		}
	}
	return o, nil
}

// parseGroupID parses the ID after which a group starts to deliver. "$" means the stream's last ID.
func parseGroupID(stream *collection.Collection, arg []byte) (collection.ID, error) {
	if text(arg) == "$" {
		return stream.LastID(), nil
	}
	return parseStreamID(text(arg), 0)
}

func createGroup(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	// Check the memory limit here. XGROUP as a whole does not have the flag DenyOOM, because its
	// other subcommands free memory.
	if err := ks.CheckMemory(); err != nil {
		return err
	}
	if err := checkGroupsSupported(ks, args[2]); err != nil {
		return err
	}
	options, err := parseGroupOptions(args, true)
	if err != nil {
		return err
	}
	w.OK()
	return ks.Edit(args[2], collection.Stream, "xgroup-create", func(e *collection.Edit) error {
		stream, name := e.Base(), text(args[3])
		if stream.Len() == 0 && !options.mkStream {
			return errGroupNeedsKey
		}
		id, err := parseGroupID(stream, args[4])
		if err != nil {
			return err
		}
		if _, taken := stream.Group(name); taken {
			return wire.Error("BUSYGROUP Consumer Group name already exists")
		}
		if stream.Len() == 0 {
			e.SetStreamState(collection.StreamState{})
		}
		// Merging the writes of two nodes may have left parts of an earlier group with this name.
		e.ClearGroup(name)
		e.SetGroup(collection.Group{Name: name, LastDelivered: id, EntriesRead: options.entriesRead})
		return nil
	})
}

// editGroup calls f inside an edit of the stream, for an XGROUP subcommand. It fails if the stream
// or the group does not exist.
func editGroup(ks *keyspace.Session, args [][]byte, event string, f func(e *collection.Edit, group string) error) error {
	return ks.Edit(args[2], collection.Stream, event, func(e *collection.Edit) error {
		if e.Len() == 0 {
			return errGroupNeedsKey
		}
		if _, found := e.Base().Group(text(args[3])); !found {
			return errNoGroup(args[2], args[3])
		}
		return f(e, text(args[3]))
	})
}

func moveGroup(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	options, err := parseGroupOptions(args, false)
	if err != nil {
		return err
	}
	w.OK()
	return editGroup(ks, args, "xgroup-setid", func(e *collection.Edit, group string) (err error) {
		moved := collection.Group{Name: group, EntriesRead: options.entriesRead}
		switch text(args[4]) {
		case "-":
		case "+":
			moved.LastDelivered = collection.MaxID
		default:
			moved.LastDelivered, err = parseGroupID(e.Base(), args[4])
		}
		e.SetGroup(moved)
		return err
	})
}

func destroyGroup(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	found := false
	err := ks.Edit(args[2], collection.Stream, "xgroup-destroy", func(e *collection.Edit) error {
		if e.Len() == 0 {
			return errGroupNeedsKey
		}
		found = e.RemoveGroup(text(args[3]))
		return nil
	})
	w.IntOf(found)
	return err
}

const eventNewConsumer = "xgroup-createconsumer"

func createConsumer(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if err := cmp.Or(ks.CheckMemory(), checkConsumerName(args[4])); err != nil {
		return err
	}
	known, now := false, ks.Now()
	err := editGroup(ks, args, eventNewConsumer, func(e *collection.Edit, group string) error {
		_, known = e.Consumer(group, text(args[4]))
		if !known {
			e.SetConsumer(group, collection.Consumer{Name: text(args[4]), Seen: now, Active: collection.Unknown})
		}
		return nil
	})
	w.IntOf(!known)
	return err
}

func deleteConsumer(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if err := checkConsumerName(args[4]); err != nil {
		return err
	}
	pending := 0
	err := editGroup(ks, args, "xgroup-delconsumer", func(e *collection.Edit, group string) error {
		pending = e.RemoveConsumer(group, text(args[4]))
		return nil
	})
	w.Int(int64(pending))
	return err
}

func runXAck(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	if err := checkGroupsSupported(ks, args[1]); err != nil {
		return err
	}
	acknowledged := 0
	err := ks.Edit(args[1], collection.Stream, keyspace.NoEvent, func(e *collection.Edit) error {
		acknowledged = 0
		group := text(args[2])
		for _, arg := range args[3:] {
			id, err := parseStreamID(text(arg), 0)
			if err != nil {
				return ifGroupExists(e, group, err)
			}
			removed := e.RemovePending(group, id)
			if removed {
				acknowledged++
			}
		}
		return nil
	})
	w.Int(int64(acknowledged))
	return err
}

// ifGroupExists returns err if the group exists, and nil otherwise. For a missing group, Redis's
// XACK replies 0 without parsing the IDs.
func ifGroupExists(e *collection.Edit, group string, err error) error {
	if _, found := e.Base().Group(group); !found {
		return nil
	}
	return err
}

// parseXSetID returns the stream state that XSETID asks for. Added is collection.Unknown, and
// MaxDeleted is zero, if the request leaves them unchanged.
func parseXSetID(args [][]byte) (s collection.StreamState, err error) {
	s.Added = collection.Unknown
	s.LastID, err = parseStreamID(text(args[2]), 0)
	for rest := args[3:]; err == nil && len(rest) > 0; rest = rest[2:] {
		switch {
		case len(rest) < 2:
			return s, ErrSyntax
		case isWord(rest[0], "entriesadded"):
			s.Added, err = ParseInt(rest[1])
			if err == nil && s.Added < 0 {
				err = wire.Error("ERR entries_added must be positive")
			}
		case isWord(rest[0], "maxdeletedid"):
			s.MaxDeleted, err = parseStreamID(text(rest[1]), 0)
			if err == nil && s.LastID.Compare(s.MaxDeleted) < 0 {
				err = wire.Error("ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id")
			}
		default:
			err = ErrSyntax
		}
	}
	return s, err
}

func runXSetID(ks *keyspace.Session, w *wire.Writer, args [][]byte) error {
	// XSETID sets counters that are stored with the stream's consumer groups.
	if err := checkGroupsSupported(ks, args[1]); err != nil {
		return err
	}
	wanted, err := parseXSetID(args)
	if err != nil {
		return err
	}
	w.OK()
	return ks.Edit(args[1], collection.Stream, "xsetid", func(e *collection.Edit) error {
		stream := e.Base()
		state := stream.StreamState()
		switch {
		case stream.Len() == 0:
			return errNoKey
		case wanted.LastID.Compare(state.MaxDeleted) < 0:
			return wire.Error("ERR The ID specified in XSETID is smaller than current max_deleted_entry_id")
		case wanted.LastID.Compare(stream.TopID()) < 0:
			return wire.Error("ERR The ID specified in XSETID is smaller than the target stream top item")
		case wanted.Added != collection.Unknown && wanted.Added < int64(stream.Entries()):
			return wire.Error("ERR The entries_added specified in XSETID is smaller than the target stream length")
		}
		state.LastID = wanted.LastID
		if wanted.Added != collection.Unknown {
			state.Added = wanted.Added
		}
		if wanted.MaxDeleted != (collection.ID{}) {
			state.MaxDeleted = wanted.MaxDeleted
		}
		e.SetStreamState(state)
		return nil
	})
}

// seenInterval is the minimum time, in milliseconds, between updates of a consumer's seen-time by
// requests that change nothing else. Without it, every poll of an idle worker would cause a
// replicated write.
const seenInterval = 1000

// A delivery holds the state of an edit in which a consumer reads or claims entries.
type delivery struct {
	edit     *collection.Edit
	stream   *collection.Collection // as it was when the edit began
	group    collection.Group
	consumer string
	now      int64
	active   bool // an entry has been assigned to the consumer in this edit
}

// assign makes an entry pending for the consumer.
func (d *delivery) assign(id collection.ID, at, deliveries int64) {
	d.edit.SetPending(d.group.Name, collection.Pending{ID: id, Consumer: d.consumer, Delivered: at, Deliveries: deliveries})
	d.active = true
}

// saturatingIncrement returns n+1, or n if that would overflow. Clients can set the delivery and
// entry counters to any value.
func saturatingIncrement(n int64) int64 { return min(n, math.MaxInt64-1) + 1 }

var errNewConsumer = errors.New("the edit needs the event of a new consumer")

// deliver calls f inside an edit of the stream on behalf of a consumer, and creates the consumer if
// necessary. The rules of Session.Edit apply to f. If the group does not exist, deliver returns the
// error from calling errMissing.
func deliver(ks *keyspace.Session, key, group, consumer []byte, errMissing func() error, f func(*delivery) error) error {
	if err := checkConsumerName(consumer); err != nil {
		return err
	}
	d := delivery{consumer: text(consumer), now: ks.Now()}
	event := keyspace.NoEvent
	run := func(e *collection.Edit) error {
		var found bool
		d.edit, d.stream = e, e.Base()
		d.active = false
		d.group, found = d.stream.Group(text(group))
		if !found {
			return errMissing()
		}
		old, known := e.Consumer(d.group.Name, d.consumer)
		if !known && event != eventNewConsumer {
			return errNewConsumer
		}
		if err := f(&d); err != nil {
			return err
		}
		d.noteRequest(old, known)
		return nil
	}
	// The keyspace event must be chosen before the edit starts. Assume that the consumer exists,
	// and repeat the edit with the event for a new consumer if it does not.
	err := ks.Edit(key, collection.Stream, event, run)
	if err == errNewConsumer {
		event = eventNewConsumer
		err = ks.Edit(key, collection.Stream, event, run)
	}
	return err
}

// noteRequest updates the consumer's seen-time and active-time. It skips the write if the edit
// changes nothing else and the seen-time is within seenInterval.
func (d *delivery) noteRequest(old collection.Consumer, known bool) {
	next := collection.Consumer{Name: d.consumer, Seen: d.now, Active: old.Active}
	switch {
	case d.active:
		next.Active = d.now
	case !known:
		next.Active = collection.Unknown
	}
	age := d.now - old.Seen
	recent := -seenInterval < age && age < seenInterval // age is negative if an earlier primary's clock was ahead
	if known && (next == old || (recent && !d.edit.Changed())) {
		return
	}
	d.edit.SetConsumer(d.group.Name, next)
}
