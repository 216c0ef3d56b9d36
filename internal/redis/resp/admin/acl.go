// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/setting"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/vfs"
)

// RunACL implements ACL.
func RunACL(c *Client, args [][]byte) error {
	sub, rest := args[1], args[2:]
	is := func(name string, least, most int) bool {
		return wire.IsWord(sub, name) && least <= len(rest) && len(rest) <= most
	}
	switch {
	case is("whoami", 0, 0):
		c.out.Bulk(c.conn.User().Name)
	case is("users", 0, 0):
		c.out.Bulks(slices.Sorted(maps.Keys(c.Users().All())))
	case is("list", 0, 0):
		writeUserLines(c.out, c.Users().All())
	case is("getuser", 1, 1):
		writeUser(c.out, c.Users().Named(string(rest[0])))
	case is("setuser", 1, math.MaxInt):
		return runSetUser(c, string(rest[0]), textsOf(rest[1:]))
	case is("deluser", 1, math.MaxInt):
		return runDeleteUsers(c, textsOf(rest))
	case is("dryrun", 2, math.MaxInt):
		return runDryRun(c, string(rest[0]), rest[1:])
	case is("cat", 0, 1):
		return writeCategory(c.out, c.server.host.Users.Catalog, rest)
	case is("genpass", 0, 1):
		return writeNewPassword(c.out, rest)
	case is("log", 0, 1):
		return runACLLog(c, rest)
	case is("load", 0, 0):
		return runLoadUsers(c)
	case is("save", 0, 0):
		return runSaveUsers(c)
	case isOneOf(sub, "cat genpass log"):
		return wire.Error(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%s'. Try ACL HELP.", sub))
	default:
		return command.ErrSubcommand
	}
	return nil
}

func (c *Client) userParser() acl.Parser {
	return acl.Parser{Catalog: c.Users().Catalog, AllChannels: c.valueOf(setting.ChannelDefault).Text == "allchannels"}
}

func writeUserLines(w *wire.Writer, users acl.Users) {
	w.Array(len(users))
	for _, u := range users.Sorted() {
		w.Bulk(u.String())
	}
}

func writeUser(w *wire.Writer, u *acl.User) {
	if u == nil {
		w.Null()
		return
	}
	// Only a user with a rule for databases has that field, which Redis lacks.
	selectorFields := 3
	if u.LimitsDatabases() {
		selectorFields++
	}
	w.Map(3 + selectorFields)
	w.Bulk("flags")
	flags := u.Flags()
	w.Set(len(flags))
	for _, flag := range flags {
		w.Bulk(flag)
	}
	w.Bulk("passwords")
	w.Bulks(u.Hashes(""))
	writeSelector(w, &u.Selectors[0], u.LimitsDatabases())
	w.Bulk("selectors")
	w.Array(len(u.Selectors) - 1)
	for _, s := range u.Selectors[1:] {
		w.Map(selectorFields)
		writeSelector(w, &s, u.LimitsDatabases())
	}
}

func writeSelector(w *wire.Writer, s *acl.Selector, withDatabases bool) {
	w.Bulk("commands")
	w.Bulk(strings.Join(s.Commands(), " "))
	w.Bulk("keys")
	w.Bulk(strings.Join(s.Keys(), " "))
	w.Bulk("channels")
	w.Bulk(strings.Join(s.Channels(), " "))
	if withDatabases {
		w.Bulk("databases")
		w.Bulk(strings.TrimPrefix(s.Databases(), "resetdbs"))
	}
}

func runSetUser(c *Client, name string, rules []string) error {
	c.out.OK()
	return c.editUsers(func(t *acl.Table) (_ []settingstore.Entry, err error) {
		u := t.Named(name)
		if u == nil {
			u, err = c.userParser().New(name, rules...)
		} else {
			u, err = c.userParser().Apply(u, rules...)
		}
		if bad, ok := errors.AsType[*acl.RuleError](err); ok {
			return nil, wire.Error(fmt.Sprintf("ERR Error in ACL SETUSER modifier '%.256s': %v", bad.Rule, bad.Fault))
		}
		if err != nil {
			return nil, wire.Error("ERR " + err.Error())
		}
		c.server.host.Logger.Info("a client changed a user", "user", name, "client", c.conn.String())
		return t.EntriesChangedBy(rules, u), nil
	})
}

func runDeleteUsers(c *Client, names []string) error {
	if slices.Contains(names, acl.Default) {
		return wire.Error("ERR The 'default' user cannot be removed")
	}
	slices.Sort(names)
	return c.editUsers(func(t *acl.Table) (entries []settingstore.Entry, _ error) {
		var known int64
		for _, name := range slices.Compact(names) {
			if t.Named(name) != nil {
				known++
				c.server.host.Logger.Info("a client deleted a user", "user", name, "client", c.conn.String())
			}
			// Record the deletion even for an unknown user, since another host's files may define
			// it.
			if name != "" {
				entries = append(entries, settingstore.Entry{Name: acl.UserPrefix + name})
			}
		}
		c.out.Int(known)
		return entries, nil
	})
}

func runDryRun(c *Client, name string, request [][]byte) error {
	u, cmd := c.Users().Named(name), c.runner.Guard.Resolve(request)
	switch {
	case u == nil:
		return wire.Error(fmt.Sprintf("ERR User '%.128s' not found", name))
	case cmd == nil:
		return wire.Error(fmt.Sprintf("ERR Command '%.128s' not found", request[0]))
	case !cmd.AcceptsArgCount(len(request)):
		return cmd.WithCommandName(command.ErrArity)
	}
	if d := u.Check(c.session.DatabaseNumber(), cmd, request); d != nil {
		c.out.Bulk(d.Explain())
	} else {
		c.out.OK()
	}
	return nil
}

func writeCategory(w *wire.Writer, catalog *acl.Catalog, args [][]byte) error {
	if len(args) == 0 {
		w.Bulks(acl.Categories)
		return nil
	}
	i := slices.IndexFunc(acl.Categories, func(name string) bool { return wire.IsWord(args[0], name) })
	if i < 0 {
		return wire.Error(fmt.Sprintf("ERR Unknown category '%.128s'", args[0]))
	}
	w.Bulks(catalog.InCategory(acl.Categories[i]))
	return nil
}

func writeNewPassword(w *wire.Writer, args [][]byte) (err error) {
	bits := int64(256)
	if len(args) > 0 {
		bits, err = command.ParseInt(args[0])
	}
	if err != nil {
		return err
	}
	if bits <= 0 || bits > 4096 {
		return wire.Error("ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
	}
	random := make([]byte, (bits+7)/8)
	rand.Read(random)
	w.Bulk(hex.EncodeToString(random)[:(bits+3)/4])
	return nil
}

func runACLLog(c *Client, args [][]byte) (err error) {
	log, count := &c.server.host.Users.Denials, int64(10)
	if len(args) > 0 && wire.IsWord(args[0], "reset") {
		log.Reset()
		c.out.OK()
		return nil
	}
	if len(args) > 0 {
		count, err = command.ParseInt(args[0])
	}
	entries := log.Latest(count)
	c.out.Array(len(entries))
	for _, e := range entries {
		writeDenial(c.out, &e)
	}
	return err
}

func writeDenial(w *wire.Writer, e *acl.Entry) {
	w.Map(10)
	w.Bulk("count")
	w.Int(e.Count)
	for _, text := range []string{"reason", e.Kind(), "context", e.Context, "object", e.Object, "username", e.User, "age-seconds"} {
		w.Bulk(text)
	}
	w.Double(float64(time.Since(e.Updated).Milliseconds()) / 1000)
	w.Bulk("client-info")
	w.Bulk(e.Client)
	w.Bulk("entry-id")
	w.Int(e.ID)
	w.Bulk("timestamp-created")
	w.Int(e.Created.UnixMilli())
	w.Bulk("timestamp-last-updated")
	w.Int(e.Updated.UnixMilli())
}

// beginUsersFileAccess returns the path of the aclfile, and releases the command lock and the event
// loop so that the caller may block on disk I/O.
func (c *Client) beginUsersFileAccess() (string, error) {
	path := c.server.host.Logins.File
	switch {
	case path == "":
		return "", wire.Error("ERR This instance is not configured to use an ACL file. The cluster keeps the users of ACL SETUSER without one.")
	case c.session.Transaction().Active():
		return "", wire.Error("ERR Command not allowed inside a transaction")
	}
	c.session.MayWait()
	return path, nil
}

// readUsers reads an aclfile.
func readUsers(p acl.Parser, path string) (acl.Users, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	users, err := p.ReadFile(f)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return users, nil
}

// runLoadUsers implements ACL LOAD: the users in this host's aclfile replace the users of the whole
// cluster.
func runLoadUsers(c *Client) error {
	path, err := c.beginUsersFileAccess()
	if err != nil {
		return err
	}
	loaded, err := readUsers(c.userParser(), path)
	if err != nil {
		return fmt.Errorf("%w; no user was changed", err)
	}
	c.server.host.Logger.Info("a client reloaded the users", "file", path, "client", c.conn.String())
	c.out.OK()
	return c.editUsers(func(t *acl.Table) ([]settingstore.Entry, error) { return t.EntriesForLoad(loaded), nil })
}

func runSaveUsers(c *Client) error {
	path, err := c.beginUsersFileAccess()
	if err != nil {
		return err
	}
	c.server.savingUsers.Lock()
	defer c.server.savingUsers.Unlock()
	text, err := c.server.host.Users.All().File()
	if err != nil {
		return err
	}
	c.out.OK()
	return vfs.ReplaceFile(vfs.OS{}, path, text)
}
