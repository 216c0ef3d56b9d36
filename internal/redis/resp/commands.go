// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"slices"
	"sync"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/admin"
	"lateral/internal/redis/wire"
)

// newTable returns the full command table: the commands of package command, plus the commands that
// need a connection, plus the optional commands of that kind.
func newTable(optional ...command.Command) *command.Table {
	return command.NewTable(map[string][]command.Command{
		command.GroupTransactions: transactionCommands(),
		command.GroupPubSub:       pubsubCommands(),
		command.GroupConnection:   slices.Concat(connectionCommands(), diagnosisCommands(), optional),
		command.GroupBackup:       admin.BackupCommands(runLastSave),
	})
}

// Catalog returns the commands and categories that ACL rules can refer to.
func Catalog() *acl.Catalog { return builtIn().Catalog }

var builtIn = sync.OnceValue(func() acl.BuiltIn { return acl.NewBuiltIn(acl.NewCatalog(newTable())) })

// connectionFlags must be set on every command whose Control comes from onClient. They keep the
// command from running in scripts and on other hosts, where there is no client and replies go to a
// different writer.
const connectionFlags = command.Connection | command.NoScript

// onClient adapts a function that writes its reply to c.out, for use as a Command.Control.
func onClient(run func(c *client, args [][]byte) error) control {
	return func(r *command.Runner, _ *wire.Writer, args [][]byte) error {
		return run(r.Host.(commandHost).c, args)
	}
}

// serverFlags are the flags of a command that reports on the client's host. In a script, the
// command reports on the host that runs the script.
const serverFlags = command.Connection

func serverOf(r *command.Runner) *Server { return r.Table.Server.(*Server) }

func connectionCommands() []command.Command {
	const anyTime = connectionFlags | command.NoAuth | command.Subscriber | command.NoQueue
	const container = connectionFlags | command.Container
	return []command.Command{
		{Name: "HELLO", Arity: -1, Flags: connectionFlags | command.Negotiates | command.NoAuth, Control: onClient(runHello),
			Usage: "[2|3 [AUTH user password] [SETNAME name]]", Summary: "selects the protocol version"},
		{Name: "AUTH", Arity: -2, Flags: connectionFlags | command.NoAuth, Control: onClient(runAuth),
			Usage: "[user] password", Summary: "authenticates the connection; without a user name, as the user default"},
		{Name: "QUIT", Arity: -1, Flags: anyTime, Control: onClient(runQuit),
			Summary: "closes the connection"},
		{Name: "RESET", Arity: 1, Flags: anyTime, Control: onClient(runReset),
			Summary: "resets the connection's state"},
		{Name: "CLIENT", Arity: -2, Flags: container | command.NoPause, Control: onClient(runClient), OnlySetsState: setsReplyOrCaching,
			Usage: "ID|INFO|LIST|KILL|SETNAME|GETNAME|SETINFO|TRACKING|CACHING|TRACKINGINFO|GETREDIR|" +
				"REPLY|PAUSE|UNPAUSE|UNBLOCK|NO-EVICT|NO-TOUCH|CAPA …",
			Summary: "manages client connections and client-side caching"},
		{Name: "COMMAND", Arity: -1, Flags: serverFlags | command.Container, Control: command.Describe,
			Usage: "[COUNT|LIST|INFO|DOCS|GETKEYS|GETKEYSANDFLAGS …]", Summary: "describes the commands"},
		{Name: "CONFIG", Arity: -2, Flags: container | command.Configures, Control: admin.Control(admin.RunConfig),
			Usage: "GET|SET|REWRITE|RESETSTAT …", Summary: "reads settings, and changes them for all hosts"},
		{Name: "INFO", Arity: -1, Flags: serverFlags | command.DescribesCluster, Control: runInfo,
			Usage: "[section …]", Summary: "returns information and statistics about the server"},
	}
}

func pubsubCommands() []command.Command {
	const flags = connectionFlags | command.Subscriber | command.NoMulti | command.IgnoresReplyMode
	// Shard channels are declared as keys, because a cluster client routes them like keys.
	channels := command.Keys{First: 1, Last: -1, Step: 1}
	return []command.Command{
		{Name: "SUBSCRIBE", Arity: -2, Flags: flags, Control: subscribe(bus.Channel),
			Usage: "channel [channel …]", Summary: "subscribes to channels"},
		{Name: "UNSUBSCRIBE", Arity: -1, Flags: flags | command.Unsubscribes, Control: unsubscribe(bus.Channel),
			Usage: "[channel …]", Summary: "unsubscribes from channels"},
		{Name: "PSUBSCRIBE", Arity: -2, Flags: flags, Control: subscribe(bus.Pattern),
			Usage: "pattern [pattern …]", Summary: "subscribes to channels that match a pattern"},
		{Name: "PUNSUBSCRIBE", Arity: -1, Flags: flags | command.Unsubscribes, Control: unsubscribe(bus.Pattern),
			Usage: "[pattern …]", Summary: "unsubscribes from patterns"},
		{Name: "SSUBSCRIBE", Arity: -2, Flags: flags, Keys: channels, Control: subscribe(bus.ShardChannel),
			Usage: "channel [channel …]", Summary: "subscribes to shard channels"},
		{Name: "SUNSUBSCRIBE", Arity: -1, Flags: flags | command.Unsubscribes, Keys: channels, Control: unsubscribe(bus.ShardChannel),
			Usage: "[channel …]", Summary: "unsubscribes from shard channels"},
		{Name: "PUBSUB", Arity: -2, Flags: serverFlags | command.Container, Control: runPubSub,
			Usage: "CHANNELS|NUMSUB|NUMPAT|SHARDCHANNELS|SHARDNUMSUB …", Summary: "reports the subscriptions on all connected hosts"},
	}
}

// diagnosisCommands returns the commands that monitoring and administration tools send.
func diagnosisCommands() []command.Command {
	const container = connectionFlags | command.Container
	return []command.Command{
		{Name: "MONITOR", Arity: 1, Flags: connectionFlags | command.NoMulti, Control: onClient(runMonitor),
			Summary: "shows the commands of this host's clients as they arrive"},
		{Name: "SLOWLOG", Arity: -2, Flags: serverFlags | command.Container, Control: runSlowLog,
			Usage: "GET|LEN|RESET …", Summary: "returns the latest slow commands of this host's clients"},
		{Name: "LATENCY", Arity: -2, Flags: container, Control: runLatency,
			Usage: "LATEST|HISTORY|GRAPH|HISTOGRAM|DOCTOR|RESET …", Summary: "reports the latency of commands"},
		{Name: "ROLE", Arity: 1, Flags: connectionFlags, Control: onClient(runRole),
			Summary: "returns master, because every host accepts writes"},
		{Name: "LATERAL.CHECK", Arity: -1, Flags: connectionFlags | command.NoAuth | command.NoACL | command.NoPause, Control: onClient(runCheck),
			Usage: "[ID]", Summary: "tells a proxy whether this host serves keys: SERVING, PAUSED or UNAVAILABLE; needs no password"},
		{Name: "FAILOVER", Arity: -1, Flags: connectionFlags | command.NoMulti, Control: admin.Control(admin.RunFailover),
			Usage: "[TO host port] [TIMEOUT milliseconds] | ABORT", Summary: "makes another host the primary, like lateral failover, and replies when that is done"},
		{Name: "READONLY", Arity: 1, Flags: serverFlags, Control: setReadsReplicas(true),
			Summary: "has no effect: every host accepts reads"},
		{Name: "READWRITE", Arity: 1, Flags: serverFlags, Control: setReadsReplicas(false),
			Summary: "has no effect: every host accepts writes"},
		{Name: "ACL", Arity: -2, Flags: container | command.Configures, Control: admin.Control(admin.RunACL),
			Usage: "WHOAMI|USERS|LIST|GETUSER|SETUSER|DELUSER|DRYRUN|CAT|GENPASS|LOG|LOAD|SAVE …", Summary: "manages the cluster's users and their permissions"},
		{Name: "MODULE", Arity: -2, Flags: container, Control: onClient(runModule),
			Usage: "LIST", Summary: "returns an empty list, because modules are not supported"},
		// the subcommands without a key; see Command.Keyless
		{Name: "MEMORY", Flags: serverFlags | command.Container, Control: runMemoryOfNode},
	}
}

// runRole implements ROLE. It lists no replicas, because a client would connect to them, and a
// client needs only the node on its own host.
func runRole(c *client, _ [][]byte) error {
	c.out.Array(3)
	c.out.Bulk("master")
	c.out.Int(0)
	c.out.Array(0)
	return nil
}

func runModule(c *client, args [][]byte) error {
	if len(args) != 2 || !wire.IsWord(args[1], "list") {
		return command.ErrSubcommand
	}
	c.out.Array(0)
	return nil
}

// A control is the implementation of a command that is not on keys; see command.Command.Control.
type control = func(r *command.Runner, w *wire.Writer, args [][]byte) error

func subscribe(kind bus.Kind) control {
	return onClient(func(c *client, args [][]byte) error { return c.pubsub.Subscribe(kind, args[1:]) })
}

func unsubscribe(kind bus.Kind) control {
	return onClient(func(c *client, args [][]byte) error { return c.pubsub.Unsubscribe(kind, args[1:]) })
}

func runPubSub(r *command.Runner, w *wire.Writer, args [][]byte) error {
	c := localClientOf(r)
	if closed := closeIfMasterMoved(c); closed {
		return nil
	}
	return serverOf(r).pubsub.Describe(r.Session, w, args, leavesTotalsToMaster(c))
}

func runInfo(r *command.Runner, w *wire.Writer, args [][]byte) error {
	return serverOf(r).info.Info(r.Session, w, args, askerOf(localClientOf(r)))
}

func runLastSave(r *command.Runner, w *wire.Writer, _ [][]byte) error {
	w.Int(serverOf(r).info.LastSave(r.Session))
	return nil
}

func runMemoryOfNode(r *command.Runner, w *wire.Writer, args [][]byte) error {
	return serverOf(r).info.Memory(r.Session, w, args)
}

func runSlowLog(r *command.Runner, w *wire.Writer, args [][]byte) error {
	return serverOf(r).stats.RunSlowLog(w, args)
}

func runLatency(r *command.Runner, w *wire.Writer, args [][]byte) error {
	return serverOf(r).stats.RunLatency(w, args)
}

// commandHost adapts a client to the Host interface of package command.
type commandHost struct{ c *client }

func (h commandHost) Admin() *admin.Client { return &h.c.admin }

func (h commandHost) Failed(err error) {
	if h.c.session.Attempt().Active() { // The error abandons the attempt, and reaches no client.
		return
	}
	_, overLimit := err.(wire.LimitError)
	if overLimit || errors.Is(err, cache.ErrTooLarge) {
		h.c.server.stats.Over.Add(1)
	}
	if errors.Is(err, cache.ErrLoading) {
		h.c.server.logLoading(err)
	}
}

func (h commandHost) AdmitFromScript(cmd *command.Command, args [][]byte) error {
	c := h.c
	if attempt := c.session.Attempt(); attempt.Active() {
		if !cmd.RunsInAttempt(args) {
			return attempt.Abandon()
		}
		return nil
	}
	if c.server.host.Replicator != nil {
		if err := c.admitToDatabase(cmd, args); err != nil {
			return err
		}
	}
	if err := redis.CheckWritable(c.session, cmd, args); err != nil {
		return err
	}
	c.beforeNested(cmd, args)
	c.server.monitors.showFromScript(c, cmd, args)
	return nil
}

func (h commandHost) Interruptible(ctx context.Context) (context.Context, func()) {
	return h.c.awaitPeers(ctx)
}

func (h commandHost) Subscribed() bool { return h.c.pubsub.Subscriptions() > 0 }

func (h commandHost) Publish(args [][]byte, shard bool) (int, error) {
	return h.c.pubsub.Publish(args, shard)
}

func (h commandHost) Watch(w *wire.Writer, keys [][]byte) error {
	if h.c.tx.open {
		return wire.Error("ERR WATCH inside MULTI is not allowed")
	}
	w.OK()
	return h.c.tx.watched.Add(h.c.session, keys)
}

func (h commandHost) Unwatch() { h.c.tx.watched = keyspace.Watchlist{} }

func (h commandHost) ShareScript(change command.ScriptChange, source string) {
	h.c.pubsub.NoteRequest(h.c.server.host.Bus.Request(verbScript+string(change), source))
}
