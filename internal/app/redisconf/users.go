// SPDX-License-Identifier: Apache-2.0

package redisconf

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"lateral/internal/redis/acl"
	"lateral/internal/redis/resp"
	"lateral/internal/redis/setting"
)

// user saves a user line for finishUsers. The line cannot be parsed yet, because acl-pubsub-default
// may come later and affects its meaning.
func (r *reader) user(l Line) error {
	r.userLines = append(r.userLines, l)
	return nil
}

// finishUsers parses the ACL file and the user lines, and determines the default user's password.
func (r *reader) finishUsers() {
	r.Users, r.UsersFile = acl.Users{}, r.Get(setting.UsersFile).Text
	parser := acl.Parser{Catalog: resp.Catalog(), AllChannels: r.Get(setting.ChannelDefault).Text == "allchannels"}
	if err := r.readUsersFile(parser); err != nil {
		r.fail(r.last["aclfile"], err)
	}
	for _, l := range r.userLines {
		if err := parser.Declare(r.Users, l.Args[0], l.Args[1:]); err != nil {
			r.fail(l, errorWithRemedy(err.Error(), "correct the line"))
		}
	}
	r.choosePassword()
}

func (r *reader) readUsersFile(parser acl.Parser) error {
	if r.UsersFile == "" {
		return nil
	}
	text, err := r.read(r.UsersFile)
	if err != nil {
		return err
	}
	users, err := parser.ReadFile(bytes.NewReader(text))
	if err != nil {
		return errorWithRemedy(r.UsersFile+": "+err.Error(), "correct that line")
	}
	r.Users = users
	return nil
}

// choosePassword sets r.Password from requirepass or from the ACL rules of the default user. In
// Redis, a default user without a password overrides requirepass; here the stricter setting wins.
// Two different passwords are an error, unless requirepass is a flag.
func (r *reader) choosePassword() {
	var declared []Password
	if u := r.Users[acl.Default]; u != nil && len(u.Passwords) > 0 {
		declared, r.Password = u.Passwords, &u.Passwords[0]
	}
	if r.lastValue("requirepass") == "" {
		return
	}
	r.Password = new(sha256.Sum256([]byte(r.lastValue("requirepass"))))
	if declared != nil && !slices.Contains(declared, *r.Password) && !r.HasFlag("requirepass") {
		r.fail(r.last["requirepass"], errorWithRemedy("the line for the user default has a different password", "remove one of the two"))
	}
}

func (r *reader) renameCommand(l Line) error {
	if len(l.Args) != 2 {
		return errorWithRemedy("it takes a command and its new name", `write "" as the name to disable the command`)
	}
	if r.Renames == nil {
		r.Renames = acl.Renames{}
	}
	if err := resp.Catalog().Rename(r.Renames, l.Args[0], l.Args[1]); err != nil {
		return errorWithRemedy(err.Error(), "correct or remove the line")
	}
	return nil
}
