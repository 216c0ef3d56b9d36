// SPDX-License-Identifier: Apache-2.0

package acl

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"lateral/internal/base/textfmt"
)

// Users is a set of users, keyed by name.
type Users map[string]*User

// Sorted returns the users sorted by name.
func (us Users) Sorted() []*User {
	return slices.SortedFunc(maps.Values(us), func(a, b *User) int { return strings.Compare(a.Name, b.Name) })
}

// Unrestricted returns the default user as it is when nothing is configured: it needs no password,
// and may do everything.
func (c *Catalog) Unrestricted() *User { return c.builtIn(Default, "on nopass ~* &* +@all") }

// Reader returns the read-only user that --resp-read-password-file enables. Its password is not set
// yet.
func (c *Catalog) Reader() *User { return c.builtIn(Reader, "on "+readerRules) }

// Disabled returns a user that cannot log in, and has no permissions.
func (c *Catalog) Disabled(name string) *User {
	u := c.builtIn(Default, "")
	u.Name = name
	return u
}

// Reader is the name of the built-in user that may only read.
const Reader = "reader"

const readerRules = "~* &* +@all -@write -@admin -eval -evalsha -script -publish -spublish -memory|purge +acl|users +client|list " +
	"+client|no-evict +config|get +lastsave +latency -latency|reset +module|list +role +slowlog -slowlog|reset " + ReaderFunctionRules

// ReaderFunctionRules are the last rules of the reader. FCALL can write, but is not in @write.
const ReaderFunctionRules = "-fcall -function|kill"

func (c *Catalog) builtIn(name, rules string) *User {
	u, err := Parser{Catalog: c}.New(name, words(rules)...)
	if err != nil {
		panic(err)
	}
	return u
}

// Declare creates a user from one line of a configuration or ACL file, and adds the user to the
// set. It fails if the name is already taken.
func (p Parser) Declare(to Users, name string, rules []string) error {
	if to[name] != nil {
		return ruleFault(fmt.Sprintf("Duplicate user '%.64s' found", name))
	}
	u, err := p.New(name, rules...)
	if err == nil {
		to[name] = u
	}
	return err
}

// MaxFile is the maximum size of an ACL file, in bytes.
const MaxFile = 4 << 20

// ReadFile parses an ACL file. As in Redis, quotes have no special meaning.
func (p Parser) ReadFile(r io.Reader) (Users, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxFile+1))
	if err != nil {
		return nil, err
	}
	if len(text) > MaxFile {
		return nil, fmt.Errorf("it has more than %d MiB", MaxFile>>20)
	}
	text = textfmt.Decode(text)
	// A file whose lines end in CR would be read as one line, and a comment at its start would hide all users.
	if trimmed := strings.TrimSpace(string(text)); strings.Contains(trimmed, "\r") && !strings.Contains(trimmed, "\n") {
		return nil, errors.New("its lines end in CR; save it with LF or CRLF")
	}
	users, number := Users{}, 0
	for line := range strings.Lines(string(text)) {
		number++
		switch w := words(line); {
		case len(w) == 0, w[0][0] == '#':
		case len(w) < 2, lower(w[0]) != "user":
			err = errors.New("it must begin with user and a name, in UTF-8")
		default:
			err = p.Declare(users, w[1], w[2:])
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	return users, nil
}

// File returns the users in the format of an ACL file. It fails if a user's permissions would
// change when the file is read back.
func (us Users) File() (text []byte, err error) {
	for _, u := range us.Sorted() {
		line := u.String()
		read, err := Parser{Catalog: u.catalog}.New(u.Name, words(line)[2:]...)
		if err != nil || read.permissions != u.permissions {
			return nil, fmt.Errorf("a rule in a selector of user %.64s ends with a parenthesis, which a file cannot express", u.Name)
		}
		text = append(append(text, line...), '\n')
	}
	return text, nil
}
