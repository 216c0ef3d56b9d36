// SPDX-License-Identifier: Apache-2.0

// Package admin implements the commands with which operators and Lateral's own tools manage a Redis server. A
// server has one Server, and a Client for each connection. The package reaches connections only through
// Connections and Conn.
//
//   - settings.go applies the settings in force, and config.go implements CONFIG and LATERAL.CONFIG.
//   - acl.go implements ACL, and edit.go stores a change of settings, users or function libraries in the cluster.
//   - draft.go keeps the changes of a transaction private until they are stored.
//   - backup.go writes and sends snapshots, and archive.go manages the stored ones.
//   - guard.go saves the keys that a step is about to drop.
//   - import.go loads a file, and operations.go implements MIGRATE, FAILOVER and LATERAL.TIER.
//   - actions.go records who has done what, for the dashboard.
package admin

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
	"lateral/internal/transfer/archive"
	"lateral/internal/transfer/passthrough"
)

// The verbs of this package's requests on the bus. The strings are part of the wire protocol.
const (
	verbArchive  = "archive"   // a request about stored backups; see archive.go
	verbSlowCall = "slow-call" // a request for the running function, answered with a library.Call as JSON
)

// Connections is what administration needs from the part of the server that handles connections.
type Connections interface {
	// Count returns the number of clients, and ClientCeiling how many fit into memory and the open file limit.
	Count() int
	ClientCeiling() int
	// MaxClients returns the value of maxclients that is in force.
	MaxClients() int
	// MaxValue returns the size of the largest value that a RESTORE can carry at present.
	MaxValue() int
	// ApplySetting is called with the first value of each setting, and with every change.
	ApplySetting(*setting.Setting, setting.Value)
	ResetStats()
	// DialSelf opens an in-memory connection of a trusted client, whose commands are not counted. The
	// caller must call hangUp unless there is an error.
	DialSelf(ctx context.Context) (conn net.Conn, hangUp func(), err error)
}

// A Server holds the settings, backups and imports of a Redis server.
type Server struct {
	host        *host.Host
	connections Connections
	gate        *passthrough.Gate

	settings    settings
	imports     imports
	saver       saver
	archive     *archive.Archive // nil without Config.Archive
	sending     chan struct{}    // a semaphore; see withSnapshot
	savingUsers sync.Mutex       // held while the aclfile is written
}

// New returns a Server. It calls no method of connections before FollowSettings.
func New(h *host.Host, connections Connections, gate *passthrough.Gate) *Server {
	s := &Server{host: h, connections: connections, gate: gate, sending: make(chan struct{}, 1)}
	s.saver.server, s.settings.changed = s, make(chan struct{}, 1)
	s.imports.ctx, s.imports.stop = context.WithCancelCause(context.Background())
	if h.Archive != nil {
		s.archive = archive.New(archive.Config{Host: *h.Archive, Dir: h.SaveDir, BackupDir: h.BackupDir, Log: h.Logger,
			Write: s.writeBackup, Finished: s.saver.endBackup})
	}
	return s
}

// RunBackups makes the scheduled backups until ctx is cancelled. It returns at once on a host without keys.
func (s *Server) RunBackups(ctx context.Context) {
	if s.archive != nil && !s.host.IsWitness() && !s.host.IsLight() {
		s.archive.Run(ctx)
	}
}

// Close waits for a running BGSAVE, and stops following the cluster's settings.
func (s *Server) Close() {
	s.saver.background.Wait()
	s.settings.unwatch()
}

// Answer handles a peer's request about backups, imports or functions. It returns false for any other verb.
func (s *Server) Answer(verb, text string, reply func(string)) (handled bool) {
	switch {
	case verb == verbSlowCall:
		call, _ := json.Marshal(s.host.Libraries.SlowCall.Load())
		reply(string(call))
	case verb == verbArchive && s.host.IsLight():
		reply(lightHostArchiveReply)
	case verb == verbArchive:
		request := strings.Clone(text)
		go func() { reply(s.answerArchive(request)) }()
	case verb == passthrough.Verb:
		question := strings.Clone(text)
		go func() { reply(s.gate.Answer(question)) }()
	default:
		return false
	}
	return true
}

// A Conn is the connection of a Client.
type Conn interface {
	// String returns the client's address, and User its user with the current rules.
	String() string
	User() *acl.User

	// BeginWait releases the client's locks and event loop, so that the command may block until end is called.
	BeginWait() (end func())
	// BeginLongCommand also sends the earlier replies. The command must then end with Client.answer.
	BeginLongCommand() (end func())
	// Write sends bytes other than a reply, no faster than the client reads them.
	io.Writer
	// CloseAfterReply and Kill close the connection. Any goroutine may call Kill.
	CloseAfterReply()
	Kill()

	// HasHungUp reports whether the client has disconnected. The caller must have called BeginWait.
	HasHungUp() bool
	// WasDelayedWithin reports whether this host, or this client, has had to wait for a primary in the given time.
	WasDelayedWithin(time.Duration) bool
	// IsRevoked reports whether a change of the users has ended the client's access. If the change that
	// is made inside ChangeUsers does so, the client still gets its reply.
	IsRevoked() bool
	ChangeUsers(change func() error) error
}

// A Client runs the administrative commands of one connection. It also implements command.LibraryHost.
type Client struct {
	Trusted       bool // the client is one of Lateral's own tools
	OnClusterPort bool

	server  *Server
	conn    Conn
	runner  *command.Runner
	session *keyspace.Session
	out     *wire.Writer

	sync   syncOptions
	upload upload
	// held during an EXEC that changes settings
	execLock *settingstore.Lock
	draft    *settingsDraft // nil until that EXEC has made a change
	// set during such an EXEC if the keys that its CONFIG SET may evict could not be saved
	execSaveErr error
}

// Init prepares the Client of a new connection. The runner's Host must have a method Admin that returns c.
func (c *Client) Init(s *Server, conn Conn, runner *command.Runner, out *wire.Writer) {
	c.server, c.conn, c.runner, c.session, c.out = s, conn, runner, runner.Session, out
}

// HasImported reports whether the client has started an import.
func (c *Client) HasImported() bool { return c.upload.job != nil }

// Transfers reports whether the client is preparing or running the transfer of a file.
func (c *Client) Transfers() bool {
	return c.upload.file != nil || c.upload.removals != nil || c.HasImported() || c.sync != syncOptions{}
}

// Control adapts a command of this package for use as a Command.Control.
func Control(run func(c *Client, args [][]byte) error) func(*command.Runner, *wire.Writer, [][]byte) error {
	return func(r *command.Runner, _ *wire.Writer, args [][]byte) error {
		return run(r.Host.(interface{ Admin() *Client }).Admin(), args)
	}
}

// answer writes the error if there is one, and otherwise the reply: a string as a status, bytes as they are, and any
// other value as JSON. It always returns nil. A command that has called BeginLongCommand must not return its error:
// the Runner would truncate the reply buffer to an offset that sending the earlier replies has made invalid.
func (c *Client) answer(reply any, err error) error {
	if err != nil {
		c.runner.Fail(c.out, err)
		return nil
	}
	switch reply := reply.(type) {
	case string:
		c.out.Simple(reply)
	case []byte:
		c.out.Bytes(reply)
	default:
		text, _ := json.Marshal(reply) // cannot fail for the types of this package's replies
		c.out.Bytes(text)
	}
	return nil
}

// BackupCommands returns the commands for backups, imports and Lateral's own tools. lastSave implements LASTSAVE.
func BackupCommands(lastSave func(*command.Runner, *wire.Writer, [][]byte) error) []command.Command {
	const connectionFlags = command.Connection | command.NoScript
	const alone = connectionFlags | command.NoMulti
	return []command.Command{
		{Name: "SAVE", Arity: 1, Flags: alone, Control: Control(runSave),
			Summary: "writes all databases to dump.rdb, without blocking other clients"},
		{Name: "BGSAVE", Arity: -1, Flags: connectionFlags, Control: Control(runBackgroundSave),
			Usage: "[SCHEDULE]", Summary: "writes all databases to dump.rdb in the background"},
		{Name: "BGREWRITEAOF", Arity: 1, Flags: connectionFlags, Control: Control(runRewrite),
			Summary: "compacts this host's data files in the background"},
		{Name: "LASTSAVE", Arity: 1, Flags: command.Connection | command.DescribesCluster, Control: lastSave,
			Summary: "returns the time of the last successful save or backup, or else of the host's start"},
		{Name: "SYNC", Arity: 1, Flags: alone, Control: Control(runSync),
			Summary: "sends an RDB file to redis-cli --rdb, and closes the connection; Redis replicas are refused"},
		{Name: "REPLCONF", Arity: -1, Flags: connectionFlags, Control: Control(runReplicaConfig),
			Usage: "[option value …]", Summary: "sent by clients before SYNC"},
		{Name: "MIGRATE", Arity: -6, Flags: alone | command.MayReplicate, Category: "keyspace", Control: Control(runMigrate),
			Keys:    command.Keys{Find: migratedKeys, Usual: 3},
			Usage:   "host port key database timeout [COPY] [REPLACE] [AUTH password] [AUTH2 user password] [KEYS key …]",
			Summary: "moves keys to another server; a key that is written meanwhile is sent again"},
		{Name: "LATERAL.ARCHIVE", Arity: 2, Flags: alone, Control: Control(runArchive), Reserved: command.ReservedFor("lateral restore"),
			Usage: "request", Summary: "used by lateral restore"},
		{Name: "LATERAL.BACKUP", Arity: 2, Flags: alone, Control: Control(runBackup), Reserved: command.ReservedFor("lateral backup"),
			Usage: "options", Summary: "used by lateral backup"},
		{Name: "LATERAL.CONFIG", Arity: -2, Flags: alone, Control: Control(runLateralConfig), Reserved: command.ReservedFor("lateral config"),
			Usage: "action [argument …]", Summary: "used by lateral config"},
		{Name: "LATERAL.GUARD", Arity: 2, Flags: alone, Control: Control(runGuard), Reserved: command.ReservedFor("lateral config"),
			Usage: "request", Summary: "predicts and saves the keys that a step would drop; used by lateral config, rm and clear"},
		{Name: "LATERAL.IMPORT", Arity: -2, Flags: alone, Control: Control(runImport), Reserved: reservedImport,
			Usage: "step [argument]", Summary: "used by lateral import; ABANDON lets clients use the keys of an interrupted import"},
		{Name: "LATERAL.TIER", Arity: 2, Flags: alone, Control: Control(runTier), Reserved: command.ReservedFor("lateral tier"),
			Usage: "request", Summary: "used by lateral tier"},
		{Name: "LATERAL.LAYOUT", Arity: 1, Flags: connectionFlags, Control: Control(runLayout),
			Summary: "returns the regions of databases and prefixes as JSON; used by lateral import"},
	}
}

func isOneOf(word []byte, names string) bool {
	return slices.ContainsFunc(strings.Fields(names), func(name string) bool { return wire.IsWord(word, name) })
}

func textsOf(args [][]byte) []string {
	texts := make([]string, len(args))
	for i, arg := range args {
		texts[i] = string(arg)
	}
	return texts
}
