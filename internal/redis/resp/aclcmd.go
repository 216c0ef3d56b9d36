// SPDX-License-Identifier: Apache-2.0

package resp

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

	"lateral/internal/db/shared"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/vfs"
)

func runACL(c *client, args [][]byte) error {
	sub, rest := args[1], args[2:]
	is := func(name string, least, most int) bool {
		return wire.IsWord(sub, name) && least <= len(rest) && len(rest) <= most
	}
	switch {
	case is("whoami", 0, 0):
		c.out.Bulk(c.user())
	case is("users", 0, 0):
		c.out.Bulks(slices.Sorted(maps.Keys(c.server.users.all())))
	case is("list", 0, 0):
		writeUserLines(&c.out, c.server.users.all())
	case is("getuser", 1, 1):
		writeUser(&c.out, c.server.users.named(string(rest[0])))
	case is("setuser", 1, math.MaxInt):
		return runSetUser(c, string(rest[0]), textsOf(rest[1:]))
	case is("deluser", 1, math.MaxInt):
		return runDeleteUsers(c, textsOf(rest))
	case is("dryrun", 2, math.MaxInt):
		return runDryRun(c, string(rest[0]), rest[1:])
	case is("cat", 0, 1):
		return writeCategory(&c.out, rest)
	case is("genpass", 0, 1):
		return writeNewPassword(&c.out, rest)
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

func textsOf(args [][]byte) []string {
	texts := make([]string, len(args))
	for i, arg := range args {
		texts[i] = string(arg)
	}
	return texts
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

func runSetUser(c *client, name string, rules []string) error {
	c.out.OK()
	return c.editUsers(func(t *userTable) (_ []shared.Entry, err error) {
		u := t.named(name)
		if u == nil {
			u, err = t.parser().New(name, rules...)
		} else {
			u, err = t.parser().Apply(u, rules...)
		}
		if bad, ok := errors.AsType[*acl.RuleError](err); ok {
			return nil, wire.Error(fmt.Sprintf("ERR Error in ACL SETUSER modifier '%.256s': %v", bad.Rule, bad.Fault))
		}
		if err != nil {
			return nil, wire.Error("ERR " + err.Error())
		}
		c.server.log.Info("a client changed a user", "user", name, "client", c.String())
		return t.entriesChangedBy(rules, u), nil
	})
}

// entriesChangedBy returns the shared settings to store after rules have been applied to u. The
// default user has two entries, one for its passwords and one for everything else; only the entries
// that the rules affect are returned.
func (t *userTable) entriesChangedBy(rules []string, u *acl.User) []shared.Entry {
	var passwords, others bool
	for _, rule := range rules {
		ofPassword := strings.IndexAny(rule, "><#!") == 0 || isOneOf([]byte(rule), "nopass resetpass")
		passwords = passwords || ofPassword || strings.EqualFold(rule, "reset")
		others = others || !ofPassword
	}
	switch entries := t.entriesOf(u); {
	case u.Name != acl.Default, passwords && others:
		return entries
	case passwords:
		return entries[:1]
	default:
		return entries[1:]
	}
}

func runDeleteUsers(c *client, names []string) error {
	if slices.Contains(names, acl.Default) {
		return wire.Error("ERR The 'default' user cannot be removed")
	}
	slices.Sort(names)
	return c.editUsers(func(t *userTable) (entries []shared.Entry, _ error) {
		var known int64
		for _, name := range slices.Compact(names) {
			if t.named(name) != nil {
				known++
				c.server.log.Info("a client deleted a user", "user", name, "client", c.String())
			}
			// Record the deletion even for an unknown user, since another host's files may define
			// it.
			if name != "" {
				entries = append(entries, shared.Entry{Name: userPrefix + name})
			}
		}
		c.out.Int(known)
		return entries, nil
	})
}

func runDryRun(c *client, name string, request [][]byte) error {
	u, cmd := c.server.users.named(name), c.renames.Resolve(c.server.table, request)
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

func writeCategory(w *wire.Writer, args [][]byte) error {
	if len(args) == 0 {
		w.Bulks(acl.Categories)
		return nil
	}
	i := slices.IndexFunc(acl.Categories, func(name string) bool { return wire.IsWord(args[0], name) })
	if i < 0 {
		return wire.Error(fmt.Sprintf("ERR Unknown category '%.128s'", args[0]))
	}
	w.Bulks(Catalog().InCategory(acl.Categories[i]))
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

func runACLLog(c *client, args [][]byte) (err error) {
	log, count := &c.server.users.denials, int64(10)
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
		writeDenial(&c.out, &e)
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
func (c *clientAccess) beginUsersFileAccess() (string, error) {
	path := c.client.server.config.Logins.File
	switch {
	case path == "":
		return "", wire.Error("ERR This instance is not configured to use an ACL file. The cluster keeps the users of ACL SETUSER without one.")
	case c.client.session.Transaction().Active():
		return "", wire.Error("ERR Command not allowed inside a transaction")
	}
	c.client.session.MayWait()
	return path, nil
}

// ReadUsers reads an aclfile.
func ReadUsers(p acl.Parser, path string) (acl.Users, error) {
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
func runLoadUsers(c *client) error {
	path, err := c.access.beginUsersFileAccess()
	if err != nil {
		return err
	}
	loaded, err := ReadUsers(c.server.users.parser(), path)
	if err != nil {
		return fmt.Errorf("%w; no user was changed", err)
	}
	c.server.log.Info("a client reloaded the users", "file", path, "client", c.String())
	c.out.OK()
	return c.editUsers(func(t *userTable) ([]shared.Entry, error) { return t.entriesForLoad(loaded), nil })
}

// entriesForLoad returns the shared settings that replace the current users with the users loaded
// from a file. As at startup, loading a file never removes the default user's password.
func (t *userTable) entriesForLoad(loaded acl.Users) (entries []shared.Entry) {
	flags := t.ownPasswords()
	hasPassword := flags != (Passwords{}) || !t.named(acl.Default).NoPassword
	_, passwordIsShared := t.server.config.Shared.Get(passwordSetting)
	entries = append(entries, shared.Entry{Name: loadedSetting})
	// Delete the users that are not in the file. An entry with an empty value marks a deletion.
	for name := range t.all() {
		builtIn := name == acl.Default || (name == acl.Reader && flags.Reader != nil)
		if loaded[name] == nil && !builtIn {
			entries = append(entries, shared.Entry{Name: userPrefix + name})
		}
	}
	for _, u := range loaded {
		// Skip the default user's password entry if storing it would remove the password, or would
		// turn this host's password file into a cluster-wide setting.
		keepsPassword := (u.NoPassword && hasPassword) || (!passwordIsShared && flags.OfFile && hasOnly(u, flags.Default))
		if u.Name == acl.Default && keepsPassword {
			entries = append(entries, t.entriesOf(u)[1:]...)
		} else {
			entries = append(entries, t.entriesOf(u)...)
		}
	}
	return entries
}

func runSaveUsers(c *client) error {
	path, err := c.access.beginUsersFileAccess()
	if err != nil {
		return err
	}
	t := &c.server.users
	t.saving.Lock()
	defer t.saving.Unlock()
	text, err := t.all().File()
	if err != nil {
		return err
	}
	c.out.OK()
	return vfs.ReplaceFile(vfs.OS{}, path, text)
}

// checkUserFilters returns an error if a USER filter of CLIENT KILL refers to an unknown user.
func (t *userTable) checkUserFilters(filters [][]byte) error {
	for ; len(filters) >= 2; filters = filters[2:] {
		if wire.IsWord(filters[0], "user") && t.named(string(filters[1])) == nil {
			return wire.Error(fmt.Sprintf("ERR No such user '%.64s'", filters[1]))
		}
	}
	return nil
}
