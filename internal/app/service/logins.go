// SPDX-License-Identifier: Apache-2.0

package service

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/secret"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/resp"
)

// logins returns the users and passwords defined by this host's flags and files.
func (v *service) logins() resp.Logins {
	s := v.options.redis
	return resp.Logins{Users: s.Users, File: s.UsersFile, Renames: s.Renames, Passwords: v.clients.passwords, Protected: !s.Unprotected}
}

// defaultUserNeedsLogin reports whether an ACL rule for the user "default" keeps out clients that
// have not authenticated.
func (o *Options) defaultUserNeedsLogin() bool {
	return o.redis != nil && o.redis.Users[acl.Default] != nil && !o.redis.Users[acl.Default].NeedsNoPassword()
}

// readPasswords reads the password files for Redis clients.
func (l listenerOptions) readPasswords() (p resp.Passwords, err error) {
	p.Default, err = hashOfFile(l.fullFile)
	if err != nil {
		return p, err
	}
	p.OfFile = p.Default != nil
	p.Default = cmp.Or(l.password, p.Default)
	p.Reader, err = hashOfFile(l.readOnlyFile)
	if p.Default != nil && p.Reader != nil && *p.Default == *p.Reader {
		return p, errors.New(l.readOnlyFile + " and " + cmp.Or(l.fullFile, "the default user") + " have the same password: read-only clients would have full access")
	}
	return p, err
}

func hashOfFile(path string) (*acl.Password, error) {
	if path == "" {
		return nil, nil
	}
	password, err := secret.ReadPassword(path)
	if err != nil {
		return nil, err
	}
	return new(sha256.Sum256([]byte(password))), nil
}

// followPasswords rereads the password files every second until ctx ends, and applies any change.
// If a file cannot be read, the old passwords stay valid.
func (l listenerOptions) followPasswords(ctx context.Context, known resp.Passwords, apply func(resp.Passwords), log *slog.Logger) {
	if l.fullFile+l.readOnlyFile == "" {
		return
	}
	var reported error
	sleep.Every(ctx, time.Second, func() {
		read, err := l.readPasswords()
		switch {
		case err != nil && err.Error() != fmt.Sprint(reported):
			log.Error("passwords not reloaded", "error", err)
		case err == nil && !reflect.DeepEqual(read, known):
			known = read
			apply(read)
			log.Info("passwords reloaded", "file", l.fullFile, "read_file", l.readOnlyFile)
		}
		reported = err
	})
}
