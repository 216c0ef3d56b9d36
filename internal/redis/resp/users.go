// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/cluster/netconn"
	"lateral/internal/db/shared"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/setting"
)

// Logins are what the flags and files of one host say about users. A user that the cluster has takes the place of the
// host's own.
type Logins struct {
	Users   acl.Users // of Catalog
	File    string    // of ACL LOAD and SAVE; may be ""
	Renames acl.Renames
	Passwords
	// Protected keeps clients of other machines from being the user default while that has no password.
	Protected bool
}

// Passwords are those of the users default and reader; nil is none.
type Passwords struct {
	Default, Reader *acl.Password
	OfFile          bool // Default is that of a file, which may change
}

// users returns the host's own.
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
	if a.Reader != nil && users[acl.Default].NoPassword {
		users[acl.Default] = users[acl.Default].WithPasswords()
	}
	return users
}

// builtInAccess is the same for all servers.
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

// Catalog returns the commands as ACL rules name them.
func Catalog() *acl.Catalog { return builtIn().catalog }

// The shared settings of users. Their values are encoded rules, or "" for a user that was deleted. The passwords of
// default stand apart, so that a rule for that user leaves the password files of the hosts in force.
const (
	accessPrefix    = shared.AccessPrefix
	userPrefix      = accessPrefix + "user/"
	passwordSetting = shared.Password
	loadedSetting   = userPrefix // after ACL LOAD: of the users in the hosts' files only default counts
)

// noPassword is the value of passwordSetting while any password is accepted.
const noPassword = shared.NoPassword

// readerFilePrefix begins the value of the user reader while its password is that of each host's file.
const readerFilePrefix = "file\t"

// A principal is a user through all changes of its rules, which so reach its clients at once.
type principal struct {
	user    atomic.Pointer[acl.User]
	deleted atomic.Bool
	guesses netconn.Guesses
}

func newPrincipal(u *acl.User) *principal {
	p := new(principal)
	p.user.Store(u)
	return p
}

// userTable has the users that are in force.
type userTable struct {
	server     *Server
	byName     atomic.Pointer[map[string]*principal] // a map never changes
	owner      *principal                            // of trusted clients, to which no rule applies
	digest     atomic.Pointer[string]
	unswept    atomic.Bool // see sweepAgain
	denials    acl.Log
	lockoutLog logLimiter

	saving sync.Mutex // held while the aclfile is written

	mu      sync.Mutex // guards what follows, and is held to replace byName
	own     Logins
	decoded map[[2]string]*acl.User // by name and shared value
}

func (t *userTable) init(s *Server) {
	t.server, t.own, t.owner = s, s.config.Logins, newPrincipal(builtIn().unrestricted)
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

// SetPasswords replaces those of Config.Logins. Clients stay logged in.
func (s *Server) SetPasswords(p Passwords) {
	t := &s.users
	t.mu.Lock()
	t.own.Passwords = p
	t.mu.Unlock()
	t.rebuild()
	t.logOverridden()
}

// follow is a watcher of the shared settings.
func (t *userTable) follow(c shared.Change) {
	if !slices.ContainsFunc(c.Entries, func(e shared.Entry) bool { return strings.HasPrefix(e.Name, accessPrefix) }) {
		return
	}
	before := t.all()
	t.rebuild()
	if c.Missed {
		t.server.logOutStale(before)
		t.logOverridden()
	}
	t.server.sweepClients()
	t.unswept.Store(true)
}

// sweepAgain finds the clients that subscribed or blocked while their rules changed.
func (t *userTable) sweepAgain() {
	due := t.unswept.Swap(false)
	if due {
		t.server.sweepClients()
	}
}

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
}

// combineLocked returns the cluster's users, and the host's own of other names.
func (t *userTable) combineLocked(settings map[string]string) acl.Users {
	own := t.own
	if _, loaded := settings[loadedSetting]; loaded {
		own.Users = maps.Clone(own.Users)
		maps.DeleteFunc(own.Users, func(name string, _ *acl.User) bool { return name != acl.Default })
	}
	users := own.users()
	credentials := users[acl.Default]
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
	users[acl.Default] = users[acl.Default].WithPasswords(credentials.Passwords...)
	users[acl.Default].NoPassword = credentials.NoPassword
	return users
}

func (t *userTable) decode(name, value string) *acl.User {
	u, err := acl.Parser{Catalog: Catalog()}.New(name, acl.Decode(strings.TrimPrefix(value, readerFilePrefix))...)
	if err != nil {
		t.server.log.Error("a user is disabled on this host, which does not know one of its rules; upgrade the host", "user", name, "error", err)
		return Catalog().Disabled(name)
	}
	return u
}

// opensWhenUnset reports whether clients would no longer have to log in if some shared settings were unset.
func (t *userTable) opensWhenUnset(unset []shared.Entry) bool {
	settings := t.server.config.Shared.All("")
	for _, e := range unset {
		delete(settings, e.Name)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.named(acl.Default).Open() && t.combineLocked(settings)[acl.Default].Open()
}

// logOverridden points out flags and files that have no effect.
func (t *userTable) logOverridden() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, own := range t.own.users().Sorted() {
		u := t.named(own.Name)
		if own != builtIn().unrestricted && (u == nil || u.String() != own.String()) {
			t.server.log.Warn("a user differs from this host's flags and files, because it was changed for the cluster; ACL LIST shows what counts", "user", own.Name)
		}
	}
}

// overridden returns the host's passwords that the cluster refuses, and its lines of users that the cluster has changed. An
// aclfile is left out, because ACL LOAD and SAVE are meant to part from it.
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

// entriesOf returns the shared settings of a user. Of default they are its passwords, and then all else.
func (t *userTable) entriesOf(u *acl.User) []shared.Entry {
	if u.Name == acl.Reader && hasOnly(u, t.ownPasswords().Reader) {
		return []shared.Entry{{Name: userPrefix + u.Name, Value: readerFilePrefix + acl.Encode(u.Rules())}}
	}
	if u.Name != acl.Default {
		return []shared.Entry{{Name: userPrefix + u.Name, Value: acl.Encode(u.Rules())}}
	}
	credentials := acl.Encode(append([]string{"resetpass"}, u.Hashes("#")...))
	if u.NoPassword {
		credentials = noPassword
	}
	return []shared.Entry{{Name: passwordSetting, Value: credentials}, {Name: userPrefix + u.Name, Value: acl.Encode(u.WithPasswords().Rules())}}
}

// passwordEntries returns the change of CONFIG SET requirepass.
func (s *Server) passwordEntries(password string) []shared.Entry {
	u := builtIn().unrestricted
	if password != "" {
		u = u.WithPasswords(sha256.Sum256([]byte(password)))
	}
	return s.users.entriesOf(u)[:1]
}

// requirePass is the reply of CONFIG GET. Only the hash of a password is known.
func (s *Server) requirePass() string {
	if s.users.named(acl.Default).NoPassword {
		return ""
	}
	return "(redacted)"
}

// accessDigest is equal on hosts with the same users and renamed commands, and "" without any.
func (s *Server) accessDigest() string { return *s.users.digest.Load() }

// digestOf is short, so that the status does not identify a password.
func digestOf(users acl.Users, renames acl.Renames) string {
	if u := users[acl.Default]; len(users) == 1 && u.Open() && !u.Restricted && len(renames) == 0 {
		return ""
	}
	sum := sha256.New()
	for _, u := range users.Sorted() {
		fmt.Fprintf(sum, "%q %v %v %q %q", u.Name, u.On, u.NoPassword, slices.Sorted(slices.Values(u.Hashes(""))), u.Permissions())
	}
	fmt.Fprintf(sum, "%q", renames)
	return fmt.Sprintf("%x", sum.Sum(nil)[:2])
}
