// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/db/settingstore"
	"lateral/internal/redis/acl"
	"lateral/internal/transfer/respclient"
)

// A Cluster is the target cluster. Conn is a trusted connection to one of its hosts, exempt from
// passwords and ACL rules.
type Cluster struct {
	Conn    *respclient.Conn
	Catalog *acl.Catalog
	// Mirrors makes a Plan give the cluster exactly the source's users, even if that removes a user or a password.
	Mirrors bool
}

// A Plan lists how a source's settings and users differ from a cluster's, and can apply the
// source's values. It never overrides a setting from the host's own flags or files, because they
// would silently stop having an effect. Without Cluster.Mirrors, the same goes for a password, and
// no password is removed just because the source requires none.
type Plan struct {
	// Differences and Obstacles are sentences for the operator. A Plan with obstacles must not be
	// applied.
	Differences, Obstacles []string
	// Conflicts has those Differences that the Plan resolves only because of Cluster.Mirrors.
	Conflicts []string

	SourceUsers   acl.Users
	IsUnprotected bool // the cluster has only the user default, who needs no password and may do everything
	LimitsCache   bool // the Plan gives databases the memory limit of a cache
	// RemovesPassword is true if the Plan lets a user log in without the password that the cluster demands.
	RemovesPassword bool

	cluster  Cluster
	settings []string   // alternating names and values
	users    [][]string // each entry is a user name followed by its rules
	removed  []string   // names of users
}

// Compare returns the Plan for making the cluster match source. It does not change the cluster.
func (c Cluster) Compare(source Profile) (*Plan, error) {
	settings, users, err := c.read()
	if err != nil {
		return nil, err
	}
	p := &Plan{cluster: c, SourceUsers: acl.Users{}}
	p.IsUnprotected = len(users) == 1 && users[acl.Default].NeedsNoPassword() && !users[acl.Default].Restricted
	for _, part := range source.Unread {
		p.Obstacles = append(p.Obstacles, "the source does not show "+part)
	}
	for _, name := range slices.Sorted(maps.Keys(source.Settings)) {
		if err := p.compareSetting(name, source.Settings[name], settings[name]); err != nil {
			return nil, err
		}
	}
	p.compareLimit(source, settings)
	for _, name := range slices.Sorted(maps.Keys(source.Others)) {
		if there, here := source.Others[name], settings[name].Value; there != here {
			p.differs("%s is %.200q in the source, and %q here; it is not copied, so set it if it suits the cluster", name, there, here)
		}
	}
	passwordIsOwn := !slices.Contains([]string{settingstore.Source, settingstore.ProposedSource}, settings["requirepass"].Where)
	for _, name := range slices.Sorted(maps.Keys(source.Users)) {
		p.compareUser(name, source.Users[name], users[name], passwordIsOwn)
	}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if _, inSource := source.Users[name]; c.Mirrors && !inSource && len(source.Unread) == 0 {
			p.conflicts(fmt.Sprintf("user %s is missing in the source", name))
			p.removed = append(p.removed, name)
		}
	}
	return p, nil
}

// IsOpen reports whether the cluster admits clients without a login.
func (c Cluster) IsOpen() (bool, error) {
	_, users, err := c.read()
	return err == nil && users[acl.Default].NeedsNoPassword(), err
}

func (c Cluster) read() (settings map[string]cache.Setting, users acl.Users, err error) {
	replies, err := c.Conn.Pipeline([]string{"LATERAL.CONFIG", "show"}, []string{"ACL", "LIST"})
	if err != nil {
		return nil, nil, err
	}
	listed := New()
	if err := errors.Join(replies[0].Err(), listed.addUsers(replies[1])); err != nil {
		return nil, nil, err
	}
	users = acl.Users{}
	for name, rules := range listed.Users {
		if err := (acl.Parser{Catalog: c.Catalog}).Declare(users, name, rules); err != nil {
			return nil, nil, fmt.Errorf("user %.64s: %w", name, err)
		}
	}
	err = json.Unmarshal([]byte(replies[0].Text), &settings)
	return settings, users, err
}

func (p *Plan) differs(format string, args ...any) {
	p.Differences = append(p.Differences, fmt.Sprintf(format, args...))
}

func (p *Plan) conflicts(difference string) {
	p.Differences, p.Conflicts = append(p.Differences, difference), append(p.Conflicts, difference)
}

func (p *Plan) compareSetting(name, there string, here cache.Setting) error {
	if comparedForm(name, there) == comparedForm(name, here.Value) {
		return nil
	}
	difference := fmt.Sprintf("%.64s is %.200q in the source, and %q here", name, there, here.Value)
	if isSetLocally(here) {
		p.differs("%s; the value here is kept, because %s sets it", difference, here.Where)
		return nil
	}
	p.differs("%s", difference)
	p.settings = append(p.settings, name, there)
	_, err := p.cluster.Conn.Do("LATERAL.CONFIG", "check", name, there)
	if _, refused := errors.AsType[respclient.Error](err); refused {
		p.Obstacles = append(p.Obstacles, fmt.Sprintf("Lateral does not support the source's %.64s: %s", name, strings.TrimPrefix(err.Error(), "ERR ")))
		return nil
	}
	return err
}

// isSetLocally reports whether a setting's value comes from a flag or file of this host.
func isSetLocally(s cache.Setting) bool {
	return !slices.Contains([]string{"", "default", settingstore.Source}, s.Where)
}

// comparedForm normalizes a value for comparison. It sorts the flags of notify-keyspace-events,
// whose order depends on the server version.
func comparedForm(name, value string) string {
	if name == notifications {
		return string(slices.Sorted(slices.Values([]byte(value))))
	}
	return value
}

// compareUser adds the differences of one user to the plan. rules are the user's ACL rules on the
// source. clusterUser is nil if the cluster does not have the user.
func (p *Plan) compareUser(name string, rules []string, clusterUser *acl.User, passwordIsOwn bool) {
	sourceUser, err := acl.Parser{Catalog: p.cluster.Catalog}.New(name, rules...)
	if err != nil {
		p.Obstacles = append(p.Obstacles, fmt.Sprintf("Lateral does not support the source's user %.64s: %v", name, err))
		return
	}
	p.SourceUsers[name] = sourceUser
	if clusterUser == nil {
		p.differs("user %s %s in the source, and is missing here", name, loginText(sourceUser))
		p.users = append(p.users, slices.Concat([]string{name, "reset", "resetchannels"}, sourceUser.Rules()))
		return
	}
	changes := slices.Concat(p.compareLogins(sourceUser, clusterUser, passwordIsOwn), p.comparePermissions(sourceUser, clusterUser))
	if len(changes) > 0 {
		p.users = append(p.users, append([]string{name}, changes...))
	}
}

// compareLogins returns the ACL rules that give clusterUser the flags and passwords of sourceUser.
// It returns nil if they already match, or if the cluster's passwords must be kept.
func (p *Plan) compareLogins(sourceUser, clusterUser *acl.User, passwordIsOwn bool) (rules []string) {
	samePasswords := slices.Equal(slices.Sorted(slices.Values(sourceUser.Hashes(""))), slices.Sorted(slices.Values(clusterUser.Hashes(""))))
	if samePasswords && loginText(sourceUser) == loginText(clusterUser) {
		return nil
	}
	difference := fmt.Sprintf("user %s %s in the source, and %s here", sourceUser.Name, loginText(sourceUser), loginText(clusterUser))
	if loginText(sourceUser) == loginText(clusterUser) {
		difference = fmt.Sprintf("user %s has another password in the source", sourceUser.Name)
	}
	overridesHost := clusterUser.Name == acl.Default && len(clusterUser.Passwords) > 0 && passwordIsOwn
	switch {
	case !sourceUser.NeedsNoPassword() && !overridesHost:
		p.differs("%s", difference)
	case p.cluster.Mirrors && overridesHost:
		p.conflicts(difference + ", and this host's flags or files set the one here")
	case p.cluster.Mirrors:
		p.conflicts(difference)
	case sourceUser.NeedsNoPassword():
		p.differs("%s; the password here is kept, so give the applications a password of this cluster", difference)
		return nil
	default:
		p.differs("%s; the password here is kept, because this host's flags or files set it", difference)
		return nil
	}
	p.RemovesPassword = p.RemovesPassword || sourceUser.NeedsNoPassword()
	return slices.Concat([]string{"resetpass"}, sourceUser.Flags(), sourceUser.Hashes("#"))
}

func loginText(u *acl.User) string {
	switch {
	case u.NeedsNoPassword():
		return "needs no password"
	case u.On && len(u.Passwords) > 0:
		return "has a password"
	}
	return "cannot log in"
}

// comparePermissions returns the ACL rules that give clusterUser the command, key and channel
// permissions of sourceUser.
func (p *Plan) comparePermissions(sourceUser, clusterUser *acl.User) (rules []string) {
	if sourceUser.Permissions() == clusterUser.Permissions() {
		return nil
	}
	rules = acl.Decode(sourceUser.Permissions())
	p.differs("user %s has the rules %.300q in the source, and %.300q here", sourceUser.Name, strings.Join(rules, " "), strings.Join(acl.Decode(clusterUser.Permissions()), " "))
	return slices.Concat([]string{"resetkeys", "resetchannels", "clearselectors"}, rules)
}

// Changes reports whether Apply has anything to do.
func (p *Plan) Changes() bool { return len(p.settings) > 0 || p.ChangesUsers() }

// ChangesUsers reports whether ApplyUsers has anything to do.
func (p *Plan) ChangesUsers() bool { return len(p.users)+len(p.removed) > 0 }

// Apply changes all settings in one command, and then the users.
func (p *Plan) Apply() error {
	if len(p.settings) > 0 {
		if _, err := p.cluster.Conn.Do(append([]string{"LATERAL.CONFIG", "set"}, p.settings...)...); err != nil {
			return err
		}
	}
	return p.ApplyUsers()
}

// ApplyUsers changes the users one at a time. Without Cluster.Mirrors, users that exist only in the cluster are kept.
func (p *Plan) ApplyUsers() error {
	for _, user := range p.users {
		if _, err := p.cluster.Conn.Do(append([]string{"ACL", "SETUSER"}, user...)...); err != nil {
			return fmt.Errorf("user %s: %w", user[0], err)
		}
	}
	if len(p.removed) == 0 {
		return nil
	}
	_, err := p.cluster.Conn.Do(append([]string{"ACL", "DELUSER"}, p.removed...)...)
	return err
}
