// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/cluster/netconn"
	"lateral/internal/db/shared"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/setting"
)

// Logins holds the users and passwords configured in one host's flags and files. A user stored in
// the cluster overrides the host's user of the same name.
type Logins struct {
	Users   acl.Users // parsed with Catalog
	File    string    // the aclfile for ACL LOAD and ACL SAVE; may be ""
	Renames acl.Renames
	Passwords
	// Protected refuses remote clients as the default user while that user has no password, like
	// Redis's protected mode.
	Protected bool
}

// Passwords holds the passwords of the built-in users "default" and "reader". nil means that none
// is configured.
type Passwords struct {
	Default, Reader *acl.Password
	OfFile          bool // the default user's password was read from a file, and so may change
}

// users returns the users that this host's configuration defines, including the built-in users.
func (a *Logins) users() acl.Users {
	users := acl.Users{acl.Default: builtIn().unrestricted}
	if a.Reader != nil {
		users[acl.Reader] = builtIn().reader
	}
	maps.Copy(users, a.Users)
	for name, password := range map[string]*acl.Password{acl.Default: a.Default, acl.Reader: a.Reader} {
		if password != nil && !slices.Contains(users[name].Passwords, *password) {
			users[name] = users[name].WithPasswords(*password)
		}
	}
	// If only the reader has a password, lock the default user, which would otherwise give full
	// access without a login.
	if a.Reader != nil && users[acl.Default].NoPassword {
		users[acl.Default] = users[acl.Default].WithPasswords()
	}
	return users
}

// builtInAccess holds the ACL catalog and the built-in users, which all servers of the process
// share.
type builtInAccess struct {
	once                 sync.Once
	catalog              *acl.Catalog
	unrestricted, reader *acl.User
}

var theBuiltIn builtInAccess

func builtIn() *builtInAccess {
	b := &theBuiltIn
	b.once.Do(func() {
		b.catalog = acl.NewCatalog(newTable())
		b.unrestricted, b.reader = b.catalog.Unrestricted(), b.catalog.Reader()
	})
	return b
}

// Catalog returns the commands and categories that ACL rules can refer to.
func Catalog() *acl.Catalog { return builtIn().catalog }

// The names of the shared settings that store users. A value holds the encoded rules, or is "" for
// a deleted user. The default user's passwords are stored separately, so that changing its other
// rules leaves the hosts' password files in force.
const (
	accessPrefix    = shared.AccessPrefix
	userPrefix      = accessPrefix + "user/"
	passwordSetting = shared.Password
	// loadedSetting is present after ACL LOAD. The users in the hosts' own files, except default,
	// are then ignored.
	loadedSetting = userPrefix
)

// noPassword is the value of passwordSetting when the default user accepts any password.
const noPassword = shared.NoPassword

// readerFilePrefix precedes the stored rules of the user "reader" while its password comes from
// each host's own password file.
const readerFilePrefix = "file\t"

// A principal is the stable identity of a user. Clients point to the principal, so a change of its
// rules applies to them at once.
type principal struct {
	user    atomic.Pointer[acl.User]
	deleted atomic.Bool
	guesses netconn.PasswordGuesses
}

func newPrincipal(u *acl.User) *principal {
	p := new(principal)
	p.user.Store(u)
	return p
}

// userTable holds the users in force: the cluster's users, combined with this host's.
type userTable struct {
	server     *Server
	log        *slog.Logger
	byName     atomic.Pointer[map[string]*principal] // each map is immutable, and is replaced as a whole
	owner      *principal                            // the unrestricted identity of trusted clients
	digest     atomic.Pointer[string]
	unswept    atomic.Bool // the rules have changed, so sweepAgain must check the clients once more
	denials    acl.Log
	lockoutLog logLimiter
	rebuilt    chan struct{} // wakes publishPassword; has capacity 1
	dropped    string        // a value of hostPasswordSetting that does not apply; see droppedPassword

	saving sync.Mutex // held while the aclfile is written

	mu      sync.Mutex // guards the fields below, and is held to replace byName
	own     Logins
	decoded map[[2]string]*acl.User // caches parsed users, by name and stored value
}

func (t *userTable) init(s *Server) {
	t.server, t.own, t.owner = s, s.config.Logins, newPrincipal(builtIn().unrestricted)
	t.log, t.rebuilt, t.dropped = s.log, make(chan struct{}, 1), t.droppedPassword()
	t.byName.Store(&map[string]*principal{})
	t.rebuild()
}

func (t *userTable) parser() acl.Parser {
	return acl.Parser{Catalog: Catalog(), AllChannels: t.server.settings.Get(setting.ChannelDefault).Text == "allchannels"}
}

func (t *userTable) principal(name string) *principal { return (*t.byName.Load())[name] }

// named returns a user, or nil.
func (t *userTable) named(name string) *acl.User {
	if p := t.principal(name); p != nil {
		return p.user.Load()
	}
	return nil
}

func (t *userTable) all() acl.Users {
	users := acl.Users{}
	for name, p := range *t.byName.Load() {
		users[name] = p.user.Load()
	}
	return users
}

// SetPasswords replaces the passwords of Config.Logins. Connected clients stay logged in.
func (s *Server) SetPasswords(p Passwords) {
	t := &s.users
	t.mu.Lock()
	t.own.Passwords = p
	t.mu.Unlock()
	t.rebuild()
	t.logOverridden()
}

// follow applies a change of the shared settings to the users, and enforces the new rules on
// connected clients.
func (t *userTable) follow(c shared.Change) {
	hasEntry := func(prefix string) bool {
		return slices.ContainsFunc(c.Entries, func(e shared.Entry) bool { return strings.HasPrefix(e.Name, prefix) })
	}
	if !hasEntry(accessPrefix) && !hasEntry(hostPasswordSetting) {
		return
	}
	before := t.all()
	t.rebuild()
	// Another host's password is always learned late, because that host has demanded it since its
	// start.
	if c.Missed || (hasEntry(hostPasswordSetting) && before[acl.Default].NeedsNoPassword()) {
		t.server.logOutStale(before)
		t.logOverridden()
	}
	t.server.sweepClients()
	t.unswept.Store(true)
}

// sweepAgain checks all clients against the ACL rules a second time after a change of rules. It
// catches clients that subscribed or blocked during the first check.
func (t *userTable) sweepAgain() {
	due := t.unswept.Swap(false)
	if due {
		t.server.sweepClients()
	}
}

// rebuild recomputes the users from the shared settings and this host's configuration. Existing
// users are updated in place, so that logged-in clients see the new rules. Removed users are marked
// as deleted.
func (t *userTable) rebuild() {
	t.mu.Lock()
	defer t.mu.Unlock()
	users, old := t.combineLocked(t.server.config.Shared.All("")), *t.byName.Load()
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
			p.user.Store(Catalog().Disabled(name))
			p.deleted.Store(true)
		}
	}
	t.digest.Store(new(digestOf(users, t.own.Renames)))
	t.server.settingsChanged()
	sleep.Wake(t.rebuilt)
}

// combineLocked returns the users stored in the cluster's settings, plus this host's users with
// other names.
func (t *userTable) combineLocked(settings map[string]string) acl.Users {
	own := t.own
	if _, loaded := settings[loadedSetting]; loaded {
		own.Users = maps.Clone(own.Users)
		maps.DeleteFunc(own.Users, func(name string, _ *acl.User) bool { return name != acl.Default })
	}
	users := own.users()
	credentials := users[acl.Default]
	// Reuse the users parsed last time, and drop the cache entries that are no longer needed.
	known := t.decoded
	t.decoded = map[[2]string]*acl.User{}
	decode := func(name, value string) *acl.User {
		key := [2]string{name, value}
		t.decoded[key] = known[key]
		if t.decoded[key] == nil {
			t.decoded[key] = t.decode(name, value)
		}
		return t.decoded[key]
	}
	if text := settings[hostPasswordSetting]; text != "" && text != t.dropped && credentials.NeedsNoPassword() {
		credentials = decode(acl.Default, decodeHostPassword(text).Rules)
	}
	for key, value := range settings {
		switch name, isUser := strings.CutPrefix(key, userPrefix); {
		case key == passwordSetting:
			credentials = decode(acl.Default, value)
		case !isUser:
		case value == "" && name != acl.Default:
			delete(users, name)
		case strings.HasPrefix(value, readerFilePrefix) && own.Reader != nil:
			users[name] = decode(name, value).WithPasswords(*own.Reader)
		default:
			users[name] = decode(name, value)
		}
	}
	// The default user's passwords come from their own setting, or else from this host, or else from
	// another host.
	users[acl.Default] = users[acl.Default].WithPasswords(credentials.Passwords...)
	users[acl.Default].NoPassword = credentials.NoPassword
	return users
}

func (t *userTable) decode(name, value string) *acl.User {
	u, err := acl.Parser{Catalog: Catalog()}.New(name, acl.Decode(strings.TrimPrefix(value, readerFilePrefix))...)
	if err != nil {
		t.log.Error("a user is disabled on this host, which does not support one of the user's rules; upgrade the host", "user", name, "error", err)
		return Catalog().Disabled(name)
	}
	return u
}

// opensWhenUnset reports whether unsetting the given shared settings would let clients in without a
// login, which they currently need.
func (t *userTable) opensWhenUnset(unset []shared.Entry) bool {
	settings := t.server.config.Shared.All("")
	for _, e := range unset {
		delete(settings, e.Name)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.named(acl.Default).NeedsNoPassword() && t.combineLocked(settings)[acl.Default].NeedsNoPassword()
}

// logOverridden logs a warning for each user in this host's flags and files that the cluster has
// overridden.
func (t *userTable) logOverridden() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, own := range t.own.users().Sorted() {
		u := t.named(own.Name)
		if own != builtIn().unrestricted && (u == nil || u.String() != own.String()) {
			t.server.log.Warn("a user differs from this host's flags and files, because it was changed for the cluster; ACL LIST shows the rules in effect", "user", own.Name)
		}
	}
}

// overridden returns this host's configured passwords that the cluster no longer accepts, and its
// configured users that the cluster has changed. Users from an aclfile are not reported, because
// with ACL LOAD and ACL SAVE the file is expected to differ.
func (t *userTable) overridden() (list []cache.Override) {
	t.mu.Lock()
	defer t.mu.Unlock()
	add := func(name, where string) {
		list = append(list, cache.Override{Name: name, Own: cache.Setting{Where: where}, InForce: cache.Setting{Where: shared.Source}})
	}
	refuses := func(name string, password *acl.Password) bool {
		u := t.named(name)
		return password != nil && (u == nil || !slices.Contains(u.Passwords, *password))
	}
	flag, hasFlag := t.server.config.Directives[setting.RequirePass.Name]
	if refuses(acl.Default, t.own.Default) && (hasFlag || t.own.File == "") {
		add(setting.RequirePass.Name, flag.Where)
	}
	changed := func(own *acl.User) bool {
		u := t.named(own.Name)
		return u == nil || u.On != own.On || u.Permissions() != own.Permissions() ||
			(own.Name != acl.Default && slices.ContainsFunc(own.Passwords, func(p acl.Password) bool { return refuses(own.Name, &p) }))
	}
	if refuses(acl.Reader, t.own.Reader) || (t.own.File == "" && slices.ContainsFunc(t.own.Users.Sorted(), changed)) {
		add("users", "")
	}
	return list
}

func (t *userTable) ownPasswords() Passwords {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.own.Passwords
}

func hasOnly(u *acl.User, password *acl.Password) bool {
	return password != nil && len(u.Passwords) == 1 && u.Passwords[0] == *password
}

// entriesOf returns the shared settings that store a user. The default user has two: first its
// passwords, and then its other rules.
func (t *userTable) entriesOf(u *acl.User) []shared.Entry {
	if u.Name == acl.Reader && hasOnly(u, t.ownPasswords().Reader) {
		return []shared.Entry{{Name: userPrefix + u.Name, Value: readerFilePrefix + acl.Encode(u.Rules())}}
	}
	if u.Name != acl.Default {
		return []shared.Entry{{Name: userPrefix + u.Name, Value: acl.Encode(u.Rules())}}
	}
	return []shared.Entry{{Name: passwordSetting, Value: passwordRules(u)}, {Name: userPrefix + u.Name, Value: acl.Encode(u.WithPasswords().Rules())}}
}

// passwordRules returns the encoded ACL rules that give a user the passwords of u.
func passwordRules(u *acl.User) string {
	if u.NoPassword {
		return noPassword
	}
	return acl.Encode(append([]string{"resetpass"}, u.Hashes("#")...))
}

// passwordEntries returns the shared settings that CONFIG SET requirepass stores.
func (s *Server) passwordEntries(password string) []shared.Entry {
	u := builtIn().unrestricted
	if password != "" {
		u = u.WithPasswords(sha256.Sum256([]byte(password)))
	}
	return s.users.entriesOf(u)[:1]
}

// requirePass returns the value of requirepass for CONFIG GET. It is redacted, because only the
// password's hash is known.
func (s *Server) requirePass() string {
	if s.users.named(acl.Default).NoPassword {
		return ""
	}
	return "(redacted)"
}

// accessDigest returns a checksum that is equal on hosts with the same users and renamed commands.
// It is "" if access is unrestricted.
func (s *Server) accessDigest() string { return *s.users.digest.Load() }

// comparedPermissions returns the form of a user's permissions that the checksum covers. That form is
// part of the protocol, and omits the built-in reader's rules for functions.
func comparedPermissions(u *acl.User) string {
	if u.Permissions() != builtIn().reader.Permissions() {
		return u.Permissions()
	}
	rules := acl.Decode(u.Permissions())
	return acl.Encode(rules[:len(rules)-len(strings.Fields(acl.ReaderFunctionRules))])
}

// digestOf computes the checksum for accessDigest. It has only two bytes, so that the status output
// cannot be used to identify a password.
func digestOf(users acl.Users, renames acl.Renames) string {
	if u := users[acl.Default]; len(users) == 1 && u.NeedsNoPassword() && !u.Restricted && len(renames) == 0 {
		return ""
	}
	sum := sha256.New()
	for _, u := range users.Sorted() {
		fmt.Fprintf(sum, "%q %v %v %q %q", u.Name, u.On, u.NoPassword, slices.Sorted(slices.Values(u.Hashes(""))), comparedPermissions(u))
	}
	fmt.Fprintf(sum, "%q", renames)
	return fmt.Sprintf("%x", sum.Sum(nil)[:2])
}
