// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"fmt"
	"strings"
)

// request carries out one request.
func (c *client) request(args [][]byte) {
	cmd := c.lookup(args[0])
	c.tally.request(&c.f.count, cmd)
	switch {
	case c.f.hasExact && c.forward(cmd, args):
	case (cmd == nil || !cmd.takes(len(args))) && foreign(args):
		c.turnAway()
	case cmd == nil:
		c.refuse(unknown(args))
	case !c.authed && cmd.flags&noAuth == 0:
		c.refuse("NOAUTH Authentication required.")
	case !cmd.takes(len(args)) && cmd.name == "EXEC":
		c.tx = transaction{}
		c.out.Error("EXECABORT Transaction discarded because of: " + strings.TrimPrefix(wrongNumber(cmd.name), "ERR "))
	case !cmd.takes(len(args)):
		c.refuse(wrongNumber(cmd.name))
	case c.mayNot(cmd, args):
		c.refuse("NOPERM this user has no permissions to run the '" + strings.ToLower(cmd.name) + "' command")
	case c.lost != "" && cmd.touches():
		c.refuse(c.lost)
	case c.tx.open && cmd.flags&(txControl|noMulti) == 0:
		c.queue(cmd, args)
	case c.tx.open && cmd.flags&noMulti != 0:
		c.refuse("ERR Command not allowed inside a transaction")
	case c.subs > 0 && !c.out.RESP3 && cmd.flags&listening == 0:
		c.out.Error(fmt.Sprintf("ERR Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context", strings.ToLower(fullName(cmd, args))))
	default:
		c.carryOut(cmd, args)
	}
}

// lookup finds a command. A pipeline mostly repeats one, which spares the table.
func (c *client) lookup(name []byte) *command {
	if last := c.tally.cmd; last != nil && isWord(name, last.name) {
		return last
	}
	return c.f.table.lookup(name)
}

// fullName is that of a command with its subcommand, as Redis has it in errors.
func fullName(cmd *command, args [][]byte) string {
	if cmd.flags&parent != 0 && len(args) > 1 {
		return fmt.Sprintf("%s|%.64s", cmd.name, args[1])
	}
	return cmd.name
}

func unknown(args [][]byte) string {
	name := strings.ToLower(string(args[0][:min(len(args[0]), 128)]))
	var b strings.Builder
	fmt.Fprintf(&b, "ERR unknown command '%s', with args beginning with: ", args[0][:min(len(args[0]), 128)])
	for _, a := range args[1:] {
		if b.Len() > 128 {
			break
		}
		fmt.Fprintf(&b, "'%s' ", a[:min(len(a), 128)])
	}
	return b.String() + hint(name)
}

// manyWords is the number of arguments of a request, and of commands of a transaction, from
// which on it is not carried out in a shared event loop.
const manyWords = 512

// carryOut runs a command and waits for the acknowledgements of its writes.
func (c *client) carryOut(cmd *command, args [][]byte) {
	if c.f.paused.Load() != nil && !c.stand(cmd) {
		return
	}
	if !c.admit(cmd, args) {
		return
	}
	if cmd.flags&reads != 0 && !c.fetch(cmd, args) {
		c.overFetched()
		return
	}
	if cmd.flags&long != 0 || len(args) > manyWords {
		c.mayWait()
	}
	from := len(c.out.B)
	if c.track.on {
		c.track.before(c, cmd, args)
	}
	switch {
	case cmd.flags&scripted != 0:
		from = c.runScripted(cmd, args)
	case cmd.flags&gated != 0:
		if c.inside && cmd != c.repeated && cmd.flags&write != 0 { // the commands before may have been slow
			c.now = c.db.base.Now()
		}
		c.repeated = cmd
		if c.enter(); cmd.flags&oneEdit == 0 || !c.runSeries(cmd, args) {
			cmd.run(c, args)
		}
	case cmd.flags&alone != 0:
		c.lock()
		c.now = c.db.base.Now()
		cmd.run(c, args)
		c.f.gate.Unlock()
	default:
		c.exit()
		c.now = c.db.base.Now()
		cmd.run(c, args)
	}
	if cmd.flags&txControl == 0 {
		c.track.settle()
	}
	if cmd.flags&(write|alone|txControl) != 0 && c.f.waiters.due.Load() {
		c.serveWaiters()
	}
	if c.waiter != nil {
		if c.silence == speaks {
			c.flush() // the answers to earlier requests
			from = 0
		}
		c.awaitRead()
	}
	c.finish(from)
}
