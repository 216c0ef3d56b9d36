// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/valkey-io/valkey-go"
)

// What concerns all keys of a prefix, when a cluster begins or ends to use it as its backing tier.

// Regions returns the names of the regions that have keys on the server.
func (s *Server) Regions(ctx context.Context) ([]string, error) {
	names := map[string]bool{}
	err := s.walk(ctx, s.c.Prefix+":", func(keys []string) error {
		for _, key := range keys {
			written, _, isElement := strings.Cut(key, ":")
			if name, err := url.PathUnescape(written); isElement && err == nil {
				names[strings.Clone(name)] = true
			}
		}
		return nil
	})
	return slices.Sorted(maps.Keys(names)), err
}

// Clear deletes all keys of the prefix.
func (s *Server) Clear(ctx context.Context) error {
	return s.walk(ctx, s.c.Prefix+":", func(keys []string) error {
		_, err := s.ask(ctx, func(cl valkey.Client) (requests []valkey.Completed) {
			for _, key := range keys {
				requests = append(requests, cl.B().Del().Key(s.c.Prefix+":"+key).Build())
			}
			return requests
		})
		return err
	})
}

// ownerField is the field of the hash PREFIX:% that names the cluster whose keys the prefix has.
const ownerField = "owner"

// SetOwner stores that name.
func (s *Server) SetOwner(ctx context.Context, name string) error {
	_, err := s.ask(ctx, func(cl valkey.Client) []valkey.Completed {
		return []valkey.Completed{cl.B().Hset().Key(s.ownKey()).FieldValue().FieldValue(ownerField, name).Build()}
	})
	return err
}

// Owner returns that name, or "".
func (s *Server) Owner(ctx context.Context) (string, error) {
	replies, err := s.ask(ctx, func(cl valkey.Client) []valkey.Completed {
		return []valkey.Completed{cl.B().Hgetall().Key(s.ownKey()).Build()}
	})
	if err != nil {
		return "", err
	}
	fields, err := replies[0].AsStrMap()
	return fields[ownerField], err
}

// ask fails if one of the requests does.
func (s *Server) ask(ctx context.Context, requests func(valkey.Client) []valkey.Completed) ([]valkey.ValkeyResult, error) {
	ctx, cancel := s.within(ctx, s.c.Silent)
	defer cancel()
	cl, err := s.data()
	if err != nil {
		return nil, err
	}
	replies := cl.DoMulti(ctx, requests(cl)...)
	for i := range replies {
		if err := replies[i].Error(); err != nil {
			return nil, s.failed(err)
		}
	}
	return replies, nil
}

// CheckKeepsKeys fails if a master evicts keys when it is full.
func (s *Server) CheckKeepsKeys() error {
	for _, addr := range s.trackedMasters() {
		cl, err := s.master(addr)
		if err != nil {
			return err
		}
		if policy := s.evictionPolicy(cl); policy != "" {
			return fmt.Errorf("%s has maxmemory-policy %s, and would drop keys; set it to noeviction", addr, policy)
		}
	}
	return nil
}
