// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"lateral/internal/testutil/lab"
)

// A fault is injected by begin. Heal repairs network faults, and end, if set, repairs the others.
type fault struct {
	kind, name string
	begin, end func()
}

// draw picks the faults of a round: a network fault, a process fault, or one of each.
func (f *faults) draw(rnd *rand.Rand) []fault {
	p := rnd.Perm(len(f.Hosts))
	a, b, c := f.Hosts[p[0]], f.Hosts[p[1]], f.Hosts[p[2]]
	ways := []func() fault{
		func() fault { return f.partition(a, b, c) },
		func() fault { return f.partition(a, b) },
		func() fault { return f.oneWay("to", a, [2]*lab.Host{a, b}) },
		func() fault { return f.oneWay("mute", a, [2]*lab.Host{a, b}, [2]*lab.Host{a, c}) },
		func() fault { return f.oneWay("deaf", a, [2]*lab.Host{b, a}, [2]*lab.Host{c, a}) },
		func() fault { return f.lossy(a, b, 5+rnd.IntN(30)) },
		func() fault { return f.broken(a, b) },
		func() fault { return f.cable(a) },
		func() fault { return fault{kind: "flap", name: a.Name + ": eth0 down", begin: a.LinkDown} },
		func() fault { return fault{kind: "cable", name: a.Name + ": cable out", begin: a.CableOut} },
	}
	processes := []func() fault{
		func() fault { return f.killed(p[0]) },
		func() fault { return f.stopped(p[rnd.IntN(3)]) },
		f.jump,
	}
	switch rnd.IntN(3) {
	case 0:
		return []fault{ways[rnd.IntN(len(ways))]()}
	case 1:
		return []fault{processes[rnd.IntN(len(processes))]()}
	}
	return []fault{processes[rnd.IntN(len(processes))](), ways[rnd.IntN(len(ways))]()}
}

// partition cuts a host off from others, both ways.
func (f *faults) partition(a *lab.Host, from ...*lab.Host) fault {
	kind, name := "partition", a.Name+" cut off from"
	if len(from) == 1 {
		kind = "partial partition"
	}
	for _, b := range from {
		name += " " + b.Name
	}
	return fault{kind: kind, name: name, begin: func() {
		for _, b := range from {
			f.Partition(a, b)
		}
	}}
}

// oneWay drops the packets from the first to the second host of each pair.
func (f *faults) oneWay(word string, of *lab.Host, ways ...[2]*lab.Host) fault {
	name := of.Name + " is " + word
	if word == "to" {
		name = fmt.Sprintf("nothing goes from %s to %s", of.Name, ways[0][1].Name)
	}
	return fault{kind: "one way", name: name, begin: func() {
		for _, w := range ways {
			f.Block(w[0], w[1])
		}
	}}
}

func (f *faults) lossy(a, b *lab.Host, percent int) fault {
	return fault{kind: "loss", name: fmt.Sprintf("%d %% of what goes between %s and %s is lost", percent, a.Name, b.Name), begin: func() {
		f.Lose(a, b, percent)
		f.Lose(b, a, percent)
	}}
}

func (f *faults) broken(a, b *lab.Host) fault {
	return fault{kind: "reset", name: fmt.Sprintf("connections between %s and %s break", a.Name, b.Name), begin: func() {
		f.Reset(a, b)
		f.Reset(b, a)
	}}
}

// cable delays, reorders, duplicates and drops a host's packets.
func (f *faults) cable(a *lab.Host) fault {
	w := lab.Wire{Delay: 10 * time.Millisecond, Jitter: 20 * time.Millisecond, Lose: 1, Twice: 2}
	return fault{kind: "bad cable", name: fmt.Sprintf("%s has a cable that delays by %v, disorders, repeats %d %% and loses %d %%", a.Name, w.Delay, w.Twice, w.Lose),
		begin: func() { a.Wire(w) }}
}

// killed kills a service with SIGKILL, and restarts it at the end of the round.
func (f *faults) killed(i int) fault {
	return fault{kind: "kill -9", name: "kill -9 on " + f.Hosts[i].Name, begin: func() {
		f.procs[i].Kill()
		f.load.killed(i)
	}, end: func() { f.start(i) }}
}

func (f *faults) stopped(i int) fault {
	return fault{kind: "SIGSTOP", name: "SIGSTOP on " + f.Hosts[i].Name, begin: func() { f.procs[i].Stop() },
		end: func() {
			if f.procs[i] != nil {
				f.procs[i].Cont()
			}
		}}
}

// jump negates the last host's clock offset for one round. Without an offset, it pauses the first host
// instead.
func (f *faults) jump() fault {
	turn := func() { f.procs[len(f.procs)-1].Signal(syscall.SIGUSR1) }
	if f.off == 0 {
		return f.stopped(0)
	}
	return fault{kind: "clock", name: fmt.Sprintf("the clock of %s jumps by %v", f.Hosts[len(f.Hosts)-1].Name, 2*f.off), begin: turn, end: turn}
}
