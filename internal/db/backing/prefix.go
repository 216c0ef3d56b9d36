// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"maps"
	"slices"
	"strings"

	"lateral/internal/storage/remote/masters"
)

// These functions act on all keys under a Valkey key prefix, when a cluster starts or stops using
// the prefix.

// Regions returns the names of the regions that have keys in Valkey.
func Regions(ctx context.Context, c *masters.Client) ([]string, error) {
	regions := map[string]bool{}
	err := c.Walk(ctx, c.Prefix+":", func(names []string) error {
		for _, name := range names {
			if region, key := splitName(name); key != "" {
				regions[strings.Clone(region)] = true
			}
		}
		return nil
	})
	return slices.Sorted(maps.Keys(regions)), err
}

// Clear deletes the keys and range tombstones under the prefix. It deletes each version by name, so
// that a command which arrives late cannot delete a newer version.
func Clear(ctx context.Context, c *masters.Client) error {
	return c.Walk(ctx, c.Prefix+":", func(names []string) error {
		var reads, deletions []masters.Command
		for _, name := range names {
			if region, _ := splitName(name); region != "" {
				reads = append(reads, masters.Command{"HKEYS", c.Prefix + ":" + name})
			}
		}
		for i, reply := range c.Do(ctx, reads...) {
			if masters.Is(reply.Err, "WRONGTYPE") {
				deletions = append(deletions, masters.Command{"DEL", reads[i][1]})
			} else if reply.Err != nil {
				return reply.Err
			}
			deletions = appendDeletion(deletions, reads[i][1], reply.Strings())
		}
		return masters.FirstError(c.Do(ctx, deletions...))
	})
}

// Owner returns the Setting.Owner that is stored under the prefix, or "".
func Owner(ctx context.Context, c *masters.Client) (string, error) {
	reply := c.Do(ctx, masters.Command{"HGETALL", c.OwnerKey()})[0]
	fields, _ := reply.AsStrMap()
	return fields[masters.OwnerField], reply.Err
}

// SetOwner stores a Setting.Owner.
func SetOwner(ctx context.Context, c *masters.Client, owner string) error {
	return c.Do(ctx, masters.Command{"HSET", c.OwnerKey(), masters.OwnerField, owner})[0].Err
}
