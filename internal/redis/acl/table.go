// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/netconn"
	"lateral/internal/db/replication"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/setting"
)

// This file keeps the ACL users that are in force on a host. It combines the users that the cluster
// has stored with those in the host's own flags and files, and computes the shared settings that store a
// change. Package resp enforces the rules.

// Logins holds the users and passwords configured in one host's flags and files. A user stored in
// the cluster overrides the host's user of the same name.
type Logins struct {
	Users   Users  // parsed with the catalog of the server
	File    string // the aclfile for ACL LOAD and ACL SAVE; may be ""
	Renames Renames
	Passwords
	// Protected refuses remote clients as the default user while that user has no password, like
	// Redis's protected mode.
	Protected bool
}

// Passwords holds the passwords of the built-in users "default" and "reader". nil means that none
// is configured.
type Passwords struct {
	Default, Reader *Password
	OfFile          bool // the default user's password was read from a file, and so may change
}

// usersOf returns the users that a host's configuration defines, including the built-in users.
func (t *Table) usersOf(a Logins) Users {
	users := Users{Default: t.unrestricted}
	if a.Reader != nil {
		users[Reader] = t.reader
	}
	maps.Copy(users, a.Users)
	for name, password := range map[string]*Password{Default: a.Default, Reader: a.Reader} {
		if password != nil && !slices.Contains(users[name].Passwords, *password) {
			users[name] = users[name].WithPasswords(*password)
		}
	}
	// If only the reader has a password, lock the default user, which would otherwise give full
	// access without a login.
	if a.Reader != nil && users[Default].NoPassword {
		users[Default] = users[Default].WithPasswords()
	}
	return users
}

// The names of the shared settings that store users. A value holds the encoded rules, or is "" for
// a deleted user. The default user's passwords are stored in settingstore.Password, so that changing its other
// rules leaves the hosts' password files in force.
const (
	accessPrefix = settingstore.AccessPrefix
	UserPrefix   = accessPrefix + "user/"
	// loadedSetting is present after ACL LOAD. The users in the hosts' own files, except default,
	// are then ignored.
	loadedSetting = UserPrefix
)

// readerFilePrefix precedes the stored rules of the user "reader" while its password comes from
// each host's own password file.
const readerFilePrefix = "file\t"

// A principal is the stable identity of a user. Clients point to the principal, so a change of its
// rules applies to them at once.
type principal struct {
	user    atomic.Pointer[User]
	deleted atomic.Bool
	guesses netconn.PasswordGuesses
}

// A HostLogin is the identity of a client. It is immutable.
type HostLogin struct {
	principal *principal
	Password  Password // the hash of the password that the client gave; zero without AUTH
}

// User returns the user with its current rules.
func (l *HostLogin) User() *User { return l.principal.user.Load() }

// IsDeleted reports whether the user has been deleted since the login.
func (l *HostLogin) IsDeleted() bool { return l.principal.deleted.Load() }

// Try checks the password, and counts a wrong one against the client's address. If the address has
// tried too many passwords, answered is false, and the client must not learn whether it was right.
func (l *HostLogin) Try(address string) (right, answered bool) {
	right = l.User().AcceptsPassword(l.Password)
	return right, l.principal.guesses.Try(address, l.Password, right, time.Now())
}

// BuiltIn holds the catalog of commands and the built-in users, which all servers of a process can share.
type BuiltIn struct {
	Catalog              *Catalog
	unrestricted, reader *User
}

// NewBuiltIn parses the rules of the built-in users.
func NewBuiltIn(c *Catalog) BuiltIn { return BuiltIn{c, c.Unrestricted(), c.Reader()} }

// A Table holds the users in force: the cluster's users, combined with this host's.
type Table struct {
	BuiltIn
	Owner   *HostLogin // the unrestricted identity of trusted clients
	Denials Log
	Changed chan struct{} // signals to one receiver that the users may have changed

	store      *settingstore.Store
	replicator *replication.Replicator // may be nil
	log        *slog.Logger
	byName     atomic.Pointer[map[string]*principal] // each map is immutable, and is replaced as a whole
	digest     atomic.Pointer[string]
	rebuilt    chan struct{} // wakes PublishPassword; has capacity 1
	dropped    string        // a value of HostPasswordSetting that does not apply; see droppedPassword

	mu      sync.Mutex // guards the fields below, and is held to replace byName
	own     Logins
	decoded map[[2]string]*User // caches parsed users, by name and stored value
}

// NewTable returns the users of a host. The caller must pass later changes of the store to Follow.
func NewTable(own Logins, builtIn BuiltIn, store *settingstore.Store, replicator *replication.Replicator, log *slog.Logger) *Table {
	t := &Table{BuiltIn: builtIn, Owner: &HostLogin{principal: new(principal)}, Changed: make(chan struct{}, 1),
		store: store, replicator: replicator, log: log, rebuilt: make(chan struct{}, 1), own: own}
	t.Owner.principal.user.Store(t.unrestricted)
	t.dropped = t.droppedPassword()
	t.byName.Store(&map[string]*principal{})
	t.rebuild()
	return t
}

// With returns a private table of the users that this host would have with the given settings.
func (t *Table) With(draft *settingstore.Draft) *Table {
	t.mu.Lock()
	private := &Table{BuiltIn: t.BuiltIn, store: draft.Store, log: t.log, dropped: t.dropped, own: t.own, decoded: t.decoded}
	t.mu.Unlock()
	private.byName.Store(&map[string]*principal{})
	private.replaceLocked(private.combineLocked(draft.All("")))
	return private
}

// Login returns the identity of a client that gives a name and a password, or nil if there is no such
// user. It does not check the password.
func (t *Table) Login(name string, password Password) *HostLogin {
	if p := (*t.byName.Load())[name]; p != nil {
		return &HostLogin{p, password}
	}
	return nil
}

// Named returns a user, or nil.
func (t *Table) Named(name string) *User {
	if p := (*t.byName.Load())[name]; p != nil {
		return p.user.Load()
	}
	return nil
}

// All returns the users by name.
func (t *Table) All() Users {
	users := Users{}
	for name, p := range *t.byName.Load() {
		users[name] = p.user.Load()
	}
	return users
}

// SetPasswords replaces the passwords from this host's flags and files. Connected clients stay logged in.
func (t *Table) SetPasswords(p Passwords) {
	t.mu.Lock()
	t.own.Passwords = p
	t.mu.Unlock()
	t.rebuild()
	t.logOverridden()
}

// Follow applies a change of the shared settings, and reports whether it concerns the users. If this
// host has learned of the change late, it may have accepted logins that the cluster would have refused.
// outdated then holds the users that it has gone by, and is otherwise nil.
func (t *Table) Follow(c settingstore.Change) (changed bool, outdated Users) {
	hasEntry := func(prefix string) bool {
		return slices.ContainsFunc(c.Entries, func(e settingstore.Entry) bool { return strings.HasPrefix(e.Name, prefix) })
	}
	if !hasEntry(accessPrefix) && !hasEntry(HostPasswordSetting) {
		return false, nil
	}
	before := t.All()
	t.rebuild()
	// Another host's password is always learned late, because that host has demanded it since its
	// start.
	if c.Missed || (hasEntry(HostPasswordSetting) && before[Default].NeedsNoPassword()) {
		t.logOverridden()
		return true, before
	}
	return true, nil
}

// rebuild recomputes the users from the shared settings and this host's configuration.
func (t *Table) rebuild() {
	t.mu.Lock()
	defer t.mu.Unlock()
	users := t.combineLocked(t.store.All(""))
	t.replaceLocked(users)
	t.digest.Store(new(t.digestOf(users, t.own.Renames)))
	sleep.Wake(t.Changed)
	sleep.Wake(t.rebuilt)
}

// replaceLocked puts users in force. Existing users are updated in place, so that logged-in clients see the
// new rules. Removed users are marked as deleted.
func (t *Table) replaceLocked(users Users) {
	old := *t.byName.Load()
	next := make(map[string]*principal, len(users))
	for name, u := range users {
		next[name] = old[name]
		if next[name] == nil {
			next[name] = new(principal)
		}
		next[name].user.Store(u)
	}
	t.byName.Store(&next)
	for name, p := range old {
		if next[name] == nil {
			p.user.Store(t.Catalog.Disabled(name))
			p.deleted.Store(true)
		}
	}
}

// combineLocked returns the users stored in the cluster's settings, plus this host's users with
// other names.
func (t *Table) combineLocked(settings map[string]string) Users {
	own := t.own
	if _, loaded := settings[loadedSetting]; loaded {
		own.Users = maps.Clone(own.Users)
		maps.DeleteFunc(own.Users, func(name string, _ *User) bool { return name != Default })
	}
	users := t.usersOf(own)
	credentials := users[Default]
	// Reuse the users parsed last time, and drop the cache entries that are no longer needed.
	known := t.decoded
	t.decoded = map[[2]string]*User{}
	decode := func(name, value string) *User {
		key := [2]string{name, value}
		t.decoded[key] = known[key]
		if t.decoded[key] == nil {
			t.decoded[key] = t.decode(name, value)
		}
		return t.decoded[key]
	}
	if text := settings[HostPasswordSetting]; text != "" && text != t.dropped && credentials.NeedsNoPassword() {
		credentials = decode(Default, decodeHostPassword(text).Rules)
	}
	for key, value := range settings {
		switch name, isUser := strings.CutPrefix(key, UserPrefix); {
		case key == settingstore.Password:
			credentials = decode(Default, value)
		case !isUser:
		case value == "" && name != Default:
			delete(users, name)
		case strings.HasPrefix(value, readerFilePrefix) && own.Reader != nil:
			users[name] = decode(name, value).WithPasswords(*own.Reader)
		default:
			users[name] = decode(name, value)
		}
	}
	// The default user's passwords come from their own setting, or else from this host, or else from
	// another host.
	users[Default] = users[Default].WithPasswords(credentials.Passwords...)
	users[Default].NoPassword = credentials.NoPassword
	return users
}

func (t *Table) decode(name, value string) *User {
	u, err := Parser{Catalog: t.Catalog}.New(name, Decode(strings.TrimPrefix(value, readerFilePrefix))...)
	if err != nil {
		t.log.Error("a user is disabled on this host, which does not support one of the user's rules; upgrade the host", "user", name, "error", err)
		return t.Catalog.Disabled(name)
	}
	return u
}

// OpensWhenUnset reports whether unsetting the given shared settings would let clients in without a
// login, which they currently need.
func (t *Table) OpensWhenUnset(unset []settingstore.Entry) bool {
	settings := t.store.All("")
	for _, e := range unset {
		delete(settings, e.Name)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.Named(Default).NeedsNoPassword() && t.combineLocked(settings)[Default].NeedsNoPassword()
}

// logOverridden logs a warning for each user in this host's flags and files that the cluster has
// overridden.
func (t *Table) logOverridden() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, own := range t.usersOf(t.own).Sorted() {
		u := t.Named(own.Name)
		if own != t.unrestricted && (u == nil || u.String() != own.String()) {
			t.log.Warn("a user differs from this host's flags and files, because it was changed for the cluster; ACL LIST shows the rules in effect", "user", own.Name)
		}
	}
}

// Overridden returns this host's configured passwords that the cluster no longer accepts, and its
// configured users that the cluster has changed. Users from an aclfile are not reported, because
// with ACL LOAD and ACL SAVE the file is expected to differ.
func (t *Table) Overridden(directives map[string]cache.Setting) (list []cache.Override) {
	t.mu.Lock()
	defer t.mu.Unlock()
	add := func(name, where string) {
		list = append(list, cache.Override{Name: name, Own: cache.Setting{Where: where}, InForce: cache.Setting{Where: settingstore.Source}})
	}
	refuses := func(name string, password *Password) bool {
		u := t.Named(name)
		return password != nil && (u == nil || !slices.Contains(u.Passwords, *password))
	}
	flag, hasFlag := directives[setting.RequirePass.Name]
	if refuses(Default, t.own.Default) && (hasFlag || t.own.File == "") {
		add(setting.RequirePass.Name, flag.Where)
	}
	changed := func(own *User) bool {
		u := t.Named(own.Name)
		return u == nil || u.On != own.On || u.Permissions() != own.Permissions() ||
			(own.Name != Default && slices.ContainsFunc(own.Passwords, func(p Password) bool { return refuses(own.Name, &p) }))
	}
	if refuses(Reader, t.own.Reader) || (t.own.File == "" && slices.ContainsFunc(t.own.Users.Sorted(), changed)) {
		add("users", "")
	}
	return list
}

func (t *Table) ownPasswords() Passwords {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.own.Passwords
}

func hasOnly(u *User, password *Password) bool {
	return password != nil && len(u.Passwords) == 1 && u.Passwords[0] == *password
}

// entriesOf returns the shared settings that store a user. The default user has two: first its
// passwords, and then its other rules.
func (t *Table) entriesOf(u *User) []settingstore.Entry {
	if u.Name == Reader && hasOnly(u, t.ownPasswords().Reader) {
		return []settingstore.Entry{{Name: UserPrefix + u.Name, Value: readerFilePrefix + Encode(u.Rules())}}
	}
	if u.Name != Default {
		return []settingstore.Entry{{Name: UserPrefix + u.Name, Value: Encode(u.Rules())}}
	}
	return []settingstore.Entry{{Name: settingstore.Password, Value: passwordRules(u)}, {Name: UserPrefix + u.Name, Value: Encode(u.WithPasswords().Rules())}}
}

// passwordRules returns the encoded ACL rules that give a user the passwords of u.
func passwordRules(u *User) string {
	if u.NoPassword {
		return settingstore.NoPassword
	}
	return Encode(append([]string{"resetpass"}, u.Hashes("#")...))
}

// PasswordEntries returns the shared settings that CONFIG SET requirepass stores.
func (t *Table) PasswordEntries(password string) []settingstore.Entry {
	u := t.unrestricted
	if password != "" {
		u = u.WithPasswords(sha256.Sum256([]byte(password)))
	}
	return t.entriesOf(u)[:1]
}

// AccessDigest returns a checksum that is equal on hosts with the same users and renamed commands.
// It is "" if access is unrestricted.
func (t *Table) AccessDigest() string { return *t.digest.Load() }

// comparedPermissions returns the form of a user's permissions that the checksum covers. That form is
// part of the protocol, and omits the built-in reader's rules for functions.
func (t *Table) comparedPermissions(u *User) string {
	if u.Permissions() != t.reader.Permissions() {
		return u.Permissions()
	}
	rules := Decode(u.Permissions())
	return Encode(rules[:len(rules)-len(strings.Fields(ReaderFunctionRules))])
}

// digestOf computes the checksum for AccessDigest. It has only two bytes, so that the status output
// cannot be used to identify a password.
func (t *Table) digestOf(users Users, renames Renames) string {
	if u := users[Default]; len(users) == 1 && u.NeedsNoPassword() && !u.Restricted && len(renames) == 0 {
		return ""
	}
	sum := sha256.New()
	for _, u := range users.Sorted() {
		fmt.Fprintf(sum, "%q %v %v %q %q", u.Name, u.On, u.NoPassword, slices.Sorted(slices.Values(u.Hashes(""))), t.comparedPermissions(u))
	}
	fmt.Fprintf(sum, "%q", renames)
	return fmt.Sprintf("%x", sum.Sum(nil)[:2])
}

// EntriesChangedBy returns the shared settings to store after rules have been applied to u. The
// default user has two entries, one for its passwords and one for everything else; only the entries
// that the rules affect are returned.
func (t *Table) EntriesChangedBy(rules []string, u *User) []settingstore.Entry {
	var passwords, others bool
	for _, rule := range rules {
		ofPassword := strings.IndexAny(rule, "><#!") == 0 || strings.EqualFold(rule, "nopass") || strings.EqualFold(rule, "resetpass")
		passwords = passwords || ofPassword || strings.EqualFold(rule, "reset")
		others = others || !ofPassword
	}
	switch entries := t.entriesOf(u); {
	case u.Name != Default, passwords && others:
		return entries
	case passwords:
		return entries[:1]
	default:
		return entries[1:]
	}
}

// EntriesForLoad returns the shared settings that replace the current users with the users loaded
// from a file. As at startup, loading a file never removes the default user's password.
func (t *Table) EntriesForLoad(loaded Users) (entries []settingstore.Entry) {
	flags := t.ownPasswords()
	hasPassword := flags != (Passwords{}) || !t.Named(Default).NoPassword
	_, passwordIsShared := t.store.Get(settingstore.Password)
	entries = append(entries, settingstore.Entry{Name: loadedSetting})
	// Delete the users that are not in the file. An entry with an empty value marks a deletion.
	for name := range t.All() {
		builtIn := name == Default || (name == Reader && flags.Reader != nil)
		if loaded[name] == nil && !builtIn {
			entries = append(entries, settingstore.Entry{Name: UserPrefix + name})
		}
	}
	for _, u := range loaded {
		// Skip the default user's password entry if storing it would remove the password, or would
		// turn this host's password file into a cluster-wide setting.
		keepsPassword := (u.NoPassword && hasPassword) || (!passwordIsShared && flags.OfFile && hasOnly(u, flags.Default))
		if u.Name == Default && keepsPassword {
			entries = append(entries, t.entriesOf(u)[1:]...)
		} else {
			entries = append(entries, t.entriesOf(u)...)
		}
	}
	return entries
}
