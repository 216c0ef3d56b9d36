// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"
	"strings"
)

// Default is the name of the user for clients that have not logged in, and for AUTH without a user
// name.
const Default = "default"

// A Password is the SHA-256 hash of a password.
type Password = [sha256.Size]byte

// A User is an ACL user with its passwords and permissions. It is immutable.
type User struct {
	Name       string
	On         bool
	NoPassword bool // nopass: any password is accepted
	Passwords  []Password
	Selectors  []Selector // the first selector holds the rules outside parentheses
	// Restricted is false if the first selector allows every request, which lets Check return
	// immediately.
	Restricted bool

	catalog *Catalog
	// skipsChecks is the skip-sanitize-payload flag. It is stored but has no effect, because
	// RESTORE always checks its payload.
	skipsChecks bool
	// permissions caches the result of Permissions.
	permissions string
}

// Limits on the rules of one user.
const (
	// maxBytes limits the size of the rules, because a user's permissions are sent with each script
	// that runs on another host.
	maxBytes     = 64 << 10
	maxSelectors = 64 // a request may have to be checked against every selector
)

// A Parser creates users from ACL rules.
type Parser struct {
	*Catalog
	// AllChannels gives new users and selectors access to all channels (Redis's
	// acl-pubsub-default).
	AllChannels bool
}

// New returns a new user with the given rules applied.
func (p Parser) New(name string, rules ...string) (*User, error) {
	if hasBlank(name) || name == "" {
		return nil, errName
	}
	return p.Apply(p.blank(name), rules...)
}

func (p Parser) blank(name string) *User {
	return &User{Name: name, Selectors: []Selector{newSelector(p.AllChannels)}, catalog: p.Catalog}
}

// Apply returns a copy of old with more rules applied. A selector in parentheses may be a single
// element of rules, or span several.
func (p Parser) Apply(old *User, rules ...string) (*User, error) {
	if rulesSize(rules) > maxBytes {
		return nil, errTooLarge
	}
	// Copy the parts that rules can modify, because a User is immutable.
	u := new(*old)
	u.Passwords, u.Selectors = slices.Clone(old.Passwords), slices.Clone(old.Selectors)
	u.Selectors[0] = old.Selectors[0].clone()
	for i := 0; i < len(rules); {
		n := lengthOfRule(rules[i:])
		if n == 0 {
			return nil, errUnmatched
		}
		rule := strings.Join(rules[i:i+n], " ")
		if err := p.apply(u, rule); err != nil {
			return nil, &RuleError{Rule: rule, Number: i + 1, Fault: err}
		}
		i += n
	}
	if len(u.Name)+rulesSize(u.Rules()) > maxBytes {
		return nil, errTooLarge
	}
	// Recompute the derived fields.
	root := &u.Selectors[0]
	root.compile(p.Catalog)
	u.Restricted = !root.hasAllKeys() || !root.hasAllChannels() || root.databases.limited || slices.Contains(root.allowed, false)
	u.permissions = Encode(u.permissionRules())
	return u, nil
}

func rulesSize(rules []string) (bytes int) {
	for _, rule := range rules {
		bytes += len(rule) + 1
	}
	return bytes
}

// lengthOfRule returns how many elements of rules make up the first rule, or 0 if it is a selector
// without a closing parenthesis.
func lengthOfRule(rules []string) int {
	if !strings.HasPrefix(rules[0], "(") {
		return 1
	}
	return 1 + slices.IndexFunc(rules, func(word string) bool { return strings.HasSuffix(word, ")") })
}

func (p Parser) apply(u *User, rule string) error {
	switch word := lower(rule); word {
	case "":
	case "on", "off":
		u.On = word == "on"
	case "nopass", "resetpass":
		u.NoPassword, u.Passwords = word == "nopass", nil
	case "sanitize-payload", "skip-sanitize-payload":
		u.skipsChecks = word == "skip-sanitize-payload"
	case "clearselectors":
		u.Selectors = u.Selectors[:1]
	case "reset":
		*u = *p.blank(u.Name)
	default:
		return p.applyWithArgument(u, rule)
	}
	return nil
}

func (p Parser) applyWithArgument(u *User, rule string) error {
	switch sign, text := rule[0], rule[1:]; sign {
	case '>', '<':
		return u.changePassword(sha256.Sum256([]byte(text)), sign == '>')
	case '#', '!':
		sum, err := hex.DecodeString(text)
		if err != nil || len(sum) != sha256.Size {
			return errHash
		}
		return u.changePassword(Password(sum), sign == '#')
	case '(':
		return p.addSelector(u, words(text[:len(text)-1]))
	}
	return u.Selectors[0].apply(p.Catalog, rule)
}

func (u *User) changePassword(sum Password, add bool) error {
	switch i := slices.Index(u.Passwords, sum); {
	case add && i < 0:
		u.NoPassword, u.Passwords = false, append(u.Passwords, sum)
	case i < 0:
		return errNoSuchPassword
	case !add:
		u.Passwords = slices.Delete(u.Passwords, i, i+1)
	}
	return nil
}

func (p Parser) addSelector(u *User, rules []string) error {
	if len(u.Selectors) > maxSelectors {
		return errTooLarge
	}
	s := newSelector(p.AllChannels)
	for _, rule := range rules {
		if err := s.apply(p.Catalog, rule); err != nil {
			return err
		}
	}
	s.compile(p.Catalog)
	u.Selectors = append(u.Selectors, s)
	return nil
}

// WithPasswords returns a copy of the user with its passwords replaced.
func (u *User) WithPasswords(passwords ...Password) *User {
	next := *u
	next.NoPassword, next.Passwords = false, passwords
	return &next
}

// AcceptsPassword reports whether the user can log in with the password that has the given hash. The
// comparison takes constant time.
func (u *User) AcceptsPassword(sum Password) bool {
	matches := 0
	for _, p := range u.Passwords {
		matches |= subtle.ConstantTimeCompare(p[:], sum[:])
	}
	return u.On && (u.NoPassword || matches == 1)
}

// NeedsNoPassword reports whether the user is enabled and needs no password.
func (u *User) NeedsNoPassword() bool { return u.On && u.NoPassword }

// Flags returns the user's flags, as ACL GETUSER reports them.
func (u *User) Flags() []string {
	flags := []string{"off"}
	if u.On {
		flags[0] = "on"
	}
	if u.NoPassword {
		flags = append(flags, "nopass")
	}
	if u.skipsChecks {
		return append(flags, "skip-sanitize-payload")
	}
	return append(flags, "sanitize-payload")
}

// Hashes returns the password hashes in hexadecimal, each with the given prefix.
func (u *User) Hashes(prefix string) (hashes []string) {
	for _, p := range u.Passwords {
		hashes = append(hashes, prefix+hex.EncodeToString(p[:]))
	}
	return hashes
}

// Rules returns a list of rules from which Parser.New recreates the user.
func (u *User) Rules() []string { return slices.Concat(u.Flags(), u.Hashes("#"), u.permissionRules()) }

func (u *User) permissionRules() []string {
	rules := u.Selectors[0].rules()
	for _, s := range u.Selectors[1:] {
		rules = append(rules, "("+strings.Join(s.rules(), " ")+")")
	}
	return rules
}

// Permissions returns the user's rules for commands, keys and channels, joined by Encode. Flags and
// passwords are not included.
func (u *User) Permissions() string { return u.permissions }

// String returns the user's line in ACL LIST and in an ACL file.
func (u *User) String() string { return "user " + u.Name + " " + strings.Join(u.Rules(), " ") }

// Encode joins the rules of a User into one string. It separates them with tabs. With spaces, a
// pattern that ends in a parenthesis would be mistaken for the end of its selector.
func Encode(rules []string) string { return strings.Join(rules, "\t") }

// Decode is the inverse of Encode.
func Decode(text string) []string { return strings.Split(text, "\t") }
