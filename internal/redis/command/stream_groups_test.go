// SPDX-License-Identifier: Apache-2.0

package command_test

import (
	"strings"
	"testing"

	"lateral/internal/testutil/resptest"
)

func expectReply(t *testing.T, c *resptest.Client, request, reply string) {
	t.Helper()
	resptest.Step{Request: request, Reply: reply}.Check(t, c.Do(resptest.Words(request)))
}

func TestDeliveryWithTooLongAReplyTakesNothing(t *testing.T) {
	c := newClient(t, "Local", true)
	c.Out.Limit = 1 << 20
	for _, key := range []string{"s", "t"} {
		expectReply(t, c, "XGROUP CREATE "+key+" g 0 MKSTREAM", "OK")
		for range 3 {
			c.Do(append(resptest.Words("XADD "+key+" 1-* f"), make([]byte, 400<<10)))
		}
	}
	const refused = "-ERR the reply would exceed 1 MiB…"
	expectReply(t, c, "XREADGROUP GROUP g c STREAMS s >", refused)
	expectReply(t, c, "XCLAIM s g c 0 1-0 1-1 1-2 FORCE", refused)
	expectReply(t, c, "XPENDING s g", "[0 nil nil nil]")

	expectReply(t, c, "XREADGROUP GROUP g c COUNT 2 STREAMS s t > >", `[["s" …`)
	expectReply(t, c, "XPENDING s g", "[2 …")
	expectReply(t, c, "XPENDING t g", "[0 nil nil nil]")
}

func TestFullStreamCanBeDrained(t *testing.T) {
	c := newClient(t, "Local", false) // access through the Store interface limits the size of a value
	expectReply(t, c, "XGROUP CREATE s g 0 MKSTREAM", "OK")
	reply := ""
	for _, size := range []int{4 << 20, 64 << 10, 1 << 10, 1} {
		reply = ""
		for i := 0; i < 100 && !strings.HasPrefix(reply, "-"); i++ {
			reply = c.Do(append(resptest.Words("XADD s 1-* f"), make([]byte, size)))
		}
	}
	if want := "-ERR a stream with consumer groups is limited to 60 MiB: trim it"; reply != want {
		t.Errorf("XADD: %s, want %s", reply, want)
	}
	expectReply(t, c, "XAUTOCLAIM s g c 0 0", `["0-0" [] []]`)
	expectReply(t, c, "XCLAIM s g c 0 1-0 FORCE JUSTID", `["1-0"]`)
}
