// SPDX-License-Identifier: Apache-2.0

package pipelines

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// A request is the words of a command. In the tables below, @ stands for the client's key prefix, and % for a
// number that is different in each request.
type request []string

func requests(lines ...string) (list []request) {
	for _, line := range lines {
		list = append(list, strings.Fields(line))
	}
	return list
}

var (
	dataRequests = slices.Concat(
		requests("INCR @n", "INCRBY @n %", "SET @s %", "SET @s % NX", "SET @s % GET", "APPEND @s %", "DEL @s", "GETDEL @s",
			"RPUSH @l %", "RPUSH @l %", "LPOP @l", "LMOVE @l @m LEFT RIGHT", "HSET @h f %", "HINCRBY @h g 1", "ZADD @z % m%",
			"MSET @s % @n %", "RENAME @m @l", "COPY @s @s DB 2 REPLACE", "INCR @l",
			"GET @n", "GET @s", "MGET @n @s", "LRANGE @l 0 -1", "HGETALL @h", "ZRANGE @z 0 -1 WITHSCORES", "EXISTS @s @l", "ECHO %", "PING"),
		[]request{
			{"EVAL", "return redis.call('incrby', KEYS[1], ARGV[1])", "1", "@n", "%"},
			{"EVAL", "return redis.call('append', ARGV[1], 'x')", "0", "@s"},
			// The user limited may not run DEL, so the result shows who has run the script.
			{"EVAL", "return type(redis.pcall('del', KEYS[1]))", "1", "@s"},
			{"EVAL", "redis.call('incr', KEYS[1]) redis.call('publish', ARGV[1], ARGV[2])", "1", "@n", "@news", "%"},
			{"EVAL_RO", "return redis.call('get', KEYS[1])", "1", "@n"},
		})
	selections = requests("SELECT 0", "SELECT 1", "SELECT 2")
	// stateRequests change the connection, and are also allowed in a transaction.
	stateRequests = requests("HELLO 2", "HELLO 3", "AUTH limited word", "AUTH full word")
	otherRequests = requests("RESET", "UNWATCH", "WATCH @n", "WATCH @s @l", "CLIENT REPLY SKIP", "CLIENT REPLY OFF", "CLIENT REPLY ON",
		"CLIENT REPLY ON", "CLIENT SETNAME n%", "CLIENT GETNAME", "AUTH full wrong", "EXEC", "DISCARD", "PUBLISH nobody %")
	refusedRequests = requests("INCRBY @n", "NOSUCH @n", "DEL")
)

// users are created before the clients start.
var users = requests("ACL SETUSER full on >word ~* &* +@all", "ACL SETUSER limited on >word ~* &* +@all -del")

// A generator draws the pipelines of one client.
type generator struct {
	random *rand.Rand
	prefix string
	drawn  []request
	number int
}

func (g *generator) pick(table []request) { g.add(table[g.random.IntN(len(table))]) }

func (g *generator) add(list ...request) {
	for _, q := range list {
		g.number++
		filler := strings.NewReplacer("@", g.prefix, "%", fmt.Sprint(g.number))
		q = slices.Clone(q)
		for i := range q {
			q[i] = filler.Replace(q[i])
		}
		g.drawn = append(g.drawn, q)
	}
}

// pipeline draws a pipeline of the given number of steps.
func (g *generator) pipeline(steps int) []request {
	g.drawn = nil
	for range steps {
		switch n := g.random.IntN(100); {
		case n < 50:
			g.pick(dataRequests)
		case n < 65:
			g.transaction()
		case n < 72:
			g.pick(selections)
		case n < 77:
			g.pick(stateRequests)
		case n < 87:
			g.pick(otherRequests)
		case n < 89:
			g.pick(refusedRequests)
		case n < 94: // The reply counts the subscribers, which a fault may disconnect.
			g.add(requests("CLIENT REPLY SKIP", "PUBLISH @news %")...)
		case n < 97:
			g.add(requests("RPUSH @q %", "BLPOP @q 0")...)
		case n < 99: // a series
			g.add(requests("RPUSH @l %", "RPUSH @l %", "RPUSH @l %")...)
		default: // a request and a reply that exceed the connection's ordinary buffers
			g.add(request{"SET", "@large", strings.Repeat("x", 1100<<10)})
			g.add(requests("GET @large", "DEL @large")...)
		}
	}
	return g.drawn
}

func (g *generator) transaction() {
	// A watched transaction is drawn without commands that change the connection. If such a transaction is
	// undone, its connection is closed.
	watched := g.random.IntN(4) == 0
	if watched {
		g.add(request{"WATCH", "@n"})
		for range g.random.IntN(2) {
			g.pick(dataRequests)
		}
	}
	body := generator{random: g.random, prefix: g.prefix, number: g.number}
	changesConnection := false
	for left := g.random.IntN(4); left > 0; left-- {
		switch n := g.random.IntN(20); {
		case n < 2:
			body.pick(refusedRequests)
		case n < 4:
			body.pick(selections)
		case n < 5 && !watched:
			// AUTH comes only last, because on a replica it does not affect the transaction's later commands.
			if left > 1 {
				body.pick(stateRequests[:2])
			} else {
				body.pick(stateRequests)
			}
			changesConnection = true
		default:
			body.pick(dataRequests)
		}
	}
	if changesConnection {
		g.add(request{"UNWATCH"})
	}
	g.add(request{"MULTI"})
	g.drawn, g.number = append(g.drawn, body.drawn...), body.number+2
	g.pick(requests("EXEC", "EXEC", "EXEC", "EXEC", "DISCARD"))
}

// encode returns requests in the wire format.
func encode(list []request) (b []byte) {
	for _, q := range list {
		b = fmt.Appendf(b, "*%d\r\n", len(q))
		for _, word := range q {
			b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	return b
}
