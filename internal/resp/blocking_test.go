// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// blocked waits until so many clients of a node are blocked.
func (c *conn) blocked(n int) {
	c.t.Helper()
	for end := time.Now().Add(20 * time.Second); !strings.Contains(c.do("INFO", "clients"), fmt.Sprintf("blocked_clients:%d\r", n)); {
		if time.Now().After(end) {
			c.t.Fatalf("not %d blocked clients", n)
		}
	}
}

func (c *conn) reads(answers ...string) {
	c.t.Helper()
	for _, want := range answers {
		if got := c.answer(); got != want {
			c.t.Fatalf("read %s, want %s", got, want)
		}
	}
}

func TestBlockedClientsAreServedInOrderBeforeTheWriterGoesOn(t *testing.T) {
	s := newSite(t, 1)
	writer, first, second, chained := s.client(0, "2"), s.client(0, "2"), s.client(0, "2"), s.client(0, "2")
	fmt.Fprint(first, "PING\r\nBLPOP other q 0\r\nECHO after\r\n")
	first.reads("PONG")
	writer.blocked(1)
	first.send("ECHO", "meanwhile")
	second.send("BLMOVE", "q", "done", "LEFT", "LEFT", "0")
	chained.send("BRPOP", "done", "0")
	writer.blocked(3)
	fmt.Fprint(writer, "RPUSH q a b c\r\nLRANGE q 0 -1\r\nEXISTS done\r\n")
	writer.reads("#3", "[c]", "#0")
	first.reads("[q a]", "after", "meanwhile")
	second.reads("b")
	chained.reads("[done b]")
}

func TestWriteOfAPeerServesABlockedClient(t *testing.T) {
	s := newSite(t, 2)
	writer, reader, other := s.client(0, "2"), s.client(1, "2"), s.client(1, "2")
	for _, c := range [][3]string{{"BLPOP l 0", "RPUSH l a", "[l a]"}, {"BZPOPMAX z 0", "ZADD z 1 a 2 b", "[z b 2]"}, {"XREAD BLOCK 0 STREAMS x $", "XADD x 1-1 f v", "[[x [[1-1 [f v]]]]]"}} {
		reader.send(strings.Fields(c[0])...)
		other.blocked(1)
		writer.words(c[1])
		reader.reads(c[2])
	}
	writer.until("#0", "EXISTS", "l")
}

func TestReadThatIsGivenUpTakesNothing(t *testing.T) {
	s := newSite(t, 1)
	c, gone, unblocked := s.client(0, "0"), s.client(0, "0"), s.client(0, "0")
	c.expect("nil", "BLPOP", "q", "0.001")
	id := unblocked.do("CLIENT", "ID")[1:]
	gone.send("BLPOP", "q", "0")
	unblocked.send("BLPOP", "q", "0")
	c.blocked(2)
	gone.Close()
	c.expect("#1", "CLIENT", "UNBLOCK", id, "ERROR")
	unblocked.reads("-UNBLOCKED client unblocked via CLIENT UNBLOCK")
	c.blocked(0)
	c.expect("#1", "RPUSH", "q", "a")
	c.expect("#1", "LLEN", "q")
}

// The consumer empties the list again and again while pushes are on their way to it.
func TestQueueBetweenNodesLosesNothing(t *testing.T) {
	s := newSite(t, 2)
	producer, consumer := s.client(0, "2"), s.client(1, "2")
	const n = 500
	for i := range n {
		consumer.send("BLPOP", "q", "0")
		producer.do("RPUSH", "q", fmt.Sprint(i))
		if i >= 3 {
			consumer.reads(fmt.Sprintf("[q %d]", i-3))
		}
	}
	producer.until("#0", "DBSIZE")
}
