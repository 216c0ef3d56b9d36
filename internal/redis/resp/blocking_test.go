// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

// awaitBlocked waits until the node reports n blocked clients.
func awaitBlocked(c *respconn.Conn, n int) {
	c.T.Helper()
	for end := time.Now().Add(20 * time.Second); !strings.Contains(c.Do("INFO", "clients"), fmt.Sprintf("blocked_clients:%d\r", n)); {
		if time.Now().After(end) {
			c.T.Fatalf("timed out waiting for %d blocked clients", n)
		}
	}
}

func TestBlockedClientsAreServedInOrderBeforeTheWriterContinues(t *testing.T) {
	s := newSite(t, 1)
	writer, first, second, chained := s.client(0, "2"), s.client(0, "2"), s.client(0, "2"), s.client(0, "2")
	fmt.Fprint(first, "PING\r\nBLPOP other q 0\r\nECHO after\r\n")
	clustertest.ExpectReplies(first, "PONG")
	awaitBlocked(writer, 1)
	first.Send("ECHO", "meanwhile")
	second.Send("BLMOVE", "q", "done", "LEFT", "LEFT", "0")
	chained.Send("BRPOP", "done", "0")
	awaitBlocked(writer, 3)
	fmt.Fprint(writer, "RPUSH q a b c\r\nLRANGE q 0 -1\r\nEXISTS done\r\n")
	clustertest.ExpectReplies(writer, "#3", "[c]", "#0")
	clustertest.ExpectReplies(first, "[q a]", "after", "meanwhile")
	clustertest.ExpectReplies(second, "b")
	clustertest.ExpectReplies(chained, "[done b]")
}

func TestWriteOfAPeerServesABlockedClient(t *testing.T) {
	s := newSite(t, 2)
	writer, reader, other := s.client(0, "2"), s.client(1, "2"), s.client(1, "2")
	for _, c := range [][3]string{{"BLPOP l 0", "RPUSH l a", "[l a]"}, {"BZPOPMAX z 0", "ZADD z 1 a 2 b", "[z b 2]"}, {"XREAD BLOCK 0 STREAMS x $", "XADD x 1-1 f v", "[[x [[1-1 [f v]]]]]"}} {
		reader.Send(strings.Fields(c[0])...)
		awaitBlocked(other, 1)
		writer.Words(c[1])
		clustertest.ExpectReplies(reader, c[2])
	}
	writer.Until("#0", "EXISTS", "l")
}

func TestCanceledBlockingPopTakesNothing(t *testing.T) {
	s := newSite(t, 1)
	c, gone, unblocked := s.client(0, "0"), s.client(0, "0"), s.client(0, "0")
	c.Expect("nil", "BLPOP", "q", "0.001")
	id := unblocked.Do("CLIENT", "ID")[1:]
	gone.Send("BLPOP", "q", "0")
	unblocked.Send("BLPOP", "q", "0")
	awaitBlocked(c, 2)
	gone.Close()
	c.Expect("#1", "CLIENT", "UNBLOCK", id, "ERROR")
	clustertest.ExpectReplies(unblocked, "-UNBLOCKED client unblocked via CLIENT UNBLOCK")
	awaitBlocked(c, 0)
	c.Expect("#1", "RPUSH", "q", "a")
	c.Expect("#1", "LLEN", "q")
}

// No item is lost when a consumer repeatedly empties a list while another node's pushes are still being
// replicated.
func TestQueueBetweenNodesLosesNothing(t *testing.T) {
	s := newSite(t, 2)
	producer, consumer := s.client(0, "2"), s.client(1, "2")
	const n = 500
	for i := range n {
		consumer.Send("BLPOP", "q", "0")
		producer.Do("RPUSH", "q", fmt.Sprint(i))
		if i >= 3 {
			clustertest.ExpectReplies(consumer, fmt.Sprintf("[q %d]", i-3))
		}
	}
	producer.Until("#0", "DBSIZE")
}
