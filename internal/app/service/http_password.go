// SPDX-License-Identifier: Apache-2.0

package service

import (
	"crypto/sha256"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/secret"
	"lateral/internal/redis/acl"
	"lateral/internal/redis/resp"
)

// A redisPassword implements web.Password with the password of Redis's default user.
type redisPassword struct {
	service *service
	guesses netconn.PasswordGuesses
}

func (p *redisPassword) defaultUser() *acl.User {
	if server := p.service.resp.Load(); server != nil {
		return server.DefaultUser()
	}
	return resp.DefaultUser(p.service.logins(), node.OfNode(p.service.node).Shared())
}

func (p *redisPassword) IsRequired() bool { return !p.defaultUser().NeedsNoPassword() }

// Enter accepts the password only if the default user may do everything, because ACL rules do not
// apply to HTTP requests.
func (p *redisPassword) Enter(addr, word string) (secret.Rights, error) {
	u, sum := p.defaultUser(), sha256.Sum256([]byte(word))
	right := u.AcceptsPassword(sum) && !u.Restricted
	switch answered := p.guesses.Try(addr, sum, right, time.Now()); {
	case !answered:
		return secret.Nothing, secret.ErrGuesses
	case !right:
		return secret.Nothing, secret.ErrWord
	}
	return secret.All, nil
}
