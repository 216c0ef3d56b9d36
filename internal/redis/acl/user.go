// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"
	"strings"
)

// Default is the user of a client that has not logged in, and of AUTH without a name.
const Default = "default"

// A Password is the SHA-256 of one.
type Password = [sha256.Size]byte

// A User is immutable.
type User struct {
	Name       string
	On         bool
	NoPassword bool // any is right
	Passwords  []Password
	Selectors  []Selector // the first has the rules outside parentheses
	// Restricted is false if every request is allowed, which spares Check.
	Restricted bool

	catalog     *Catalog
	skipsChecks bool // skip-sanitize-payload, which is only kept: RESTORE always checks its payload
	permissions string
}

// The limits of one user.
const (
	maxBytes     = 64 << 10 // its permissions go with each script that runs on another host
	maxSelectors = 64       // a request may be checked against each
)

// A Parser makes users of rules.
type Parser struct {
	*Catalog
	AllChannels bool // new users and selectors have them; Redis's acl-pubsub-default
}

// New returns a user that has only what the rules give it.
func (p Parser) New(name string, rules ...string) (*User, error) {
	if hasBlank(name) || name == "" {
		return nil, errName
	}
	return p.Apply(p.blank(name), rules...)
}

func (p Parser) blank(name string) *User {
	return &User{Name: name, Selectors: []Selector{newSelector(p.AllChannels)}, catalog: p.Catalog}
}

// Apply returns a user with further rules. A selector may be one rule, or be spread over several.
func (p Parser) Apply(old *User, rules ...string) (*User, error) {
	if rulesSize(rules) > maxBytes {
		return nil, errTooLarge
	}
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
	root := &u.Selectors[0]
	root.compile(p.Catalog)
	u.Restricted = !root.hasAllKeys() || !root.hasAllChannels() || slices.Contains(root.allowed, false)
	u.permissions = Encode(u.permissionRules())
	return u, nil
}

func rulesSize(rules []string) (bytes int) {
	for _, rule := range rules {
		bytes += len(rule) + 1
	}
	return bytes
}

// lengthOfRule returns how many words the first rule has, or 0 for a selector without an end.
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

// WithPasswords returns the user with these in place of its own.
func (u *User) WithPasswords(passwords ...Password) *User {
	next := *u
	next.NoPassword, next.Passwords = false, passwords
	return &next
}

// Admits reports whether a password logs the user in. Its time does not depend on the password.
func (u *User) Admits(sum Password) bool {
	matches := 0
	for _, p := range u.Passwords {
		matches |= subtle.ConstantTimeCompare(p[:], sum[:])
	}
	return u.On && (u.NoPassword || matches == 1)
}

// Open reports whether anyone can log in.
func (u *User) Open() bool { return u.On && u.NoPassword }

// Flags returns those of ACL GETUSER.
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

// Hashes returns the passwords in hexadecimal, each after a prefix.
func (u *User) Hashes(prefix string) (hashes []string) {
	for _, p := range u.Passwords {
		hashes = append(hashes, prefix+hex.EncodeToString(p[:]))
	}
	return hashes
}

// Rules returns those of which New makes the same user.
func (u *User) Rules() []string { return slices.Concat(u.Flags(), u.Hashes("#"), u.permissionRules()) }

func (u *User) permissionRules() []string {
	rules := u.Selectors[0].rules()
	for _, s := range u.Selectors[1:] {
		rules = append(rules, "("+strings.Join(s.rules(), " ")+")")
	}
	return rules
}

// Permissions returns the encoded rules without flags and passwords.
func (u *User) Permissions() string { return u.permissions }

// String returns the user's line in ACL LIST and in a file.
func (u *User) String() string { return "user " + u.Name + " " + strings.Join(u.Rules(), " ") }

// Encode joins the rules that a User has returned. With spaces, a pattern that ends in a parenthesis would end its selector.
func Encode(rules []string) string { return strings.Join(rules, "\t") }

// Decode is the inverse of Encode.
func Decode(text string) []string { return strings.Split(text, "\t") }
