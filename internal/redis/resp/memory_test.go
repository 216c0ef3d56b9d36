// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"testing"

	"lateral/internal/testutil/clustertest"
)

func TestUnchangedCollectionNeedsNoAcks(t *testing.T) {
	c := newSite(t, 1).client(0, "3")
	c.Do("SADD", "s", "a") // stored, though no peer acknowledges it
	clustertest.Dialogue(c, "SCARD s -> #1", "SREM s missing -> #0")
}
