// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/storage/changelog"
	"lateral/internal/testutil/memnet"
)

// A shutdown notice says whether the peer has unacknowledged changes. Otherwise the peer could miss
// invalidations, and keep stale elements forever.
func TestGoodbyeSaysWhatIsUnread(t *testing.T) {
	log := changelog.New(1, 0)
	m := New(Config{ID: 1, Node: 1, Log: log})
	p, hears := m.memberList.ensure(2), &hello{Receive: true}
	if g := m.goodbye(p, hears); !g.Leaving || g.Unread {
		t.Errorf("goodbye with an empty log = %+v, want Leaving without Unread", g)
	}
	log.Append(&cache.Change{Op: cache.Remove, Region: "R", Element: cache.Element{Key: "k", Stamp: cache.Stamp{Time: 1, Node: 1}, State: cache.Tombstone}})
	if g := m.goodbye(p, hears); !g.Unread {
		t.Errorf("goodbye with an unacknowledged change = %+v, want Unread", g)
	}
	if g := m.goodbye(p, &hello{}); g.Unread {
		t.Errorf("goodbye to a send-only peer = %+v, want no Unread", g)
	}
	p.ack(1)
	if g := m.goodbye(p, hears); g.Unread {
		t.Errorf("goodbye with all changes acknowledged = %+v, want no Unread", g)
	}
}

// A goodbye lists the members known to have exited. A restarted node would otherwise keep waiting
// for its crashed predecessor, if the only peer with proof of the crash shuts down before its next
// heartbeat.
func TestGoodbyeListsEndedMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		a, crashed := newStation(t, n, 1, 3), newStation(t, n, 2, 2)
		a.run()
		crashed.run()
		crashed.knows(a)
		settled(t, time.Second, a, crashed)
		crashed.kill()
		crashed.close()
		synctest.Wait()

		next := newStation(t, n, 2, 1, func(c *Config) {
			c.Listener.Close()
			c.Listener, _ = n.Host(at(2)).Process().Listen(crashed.c.Listener.Addr().(*net.TCPAddr).Port)
		})
		a.knows(next) // as if announced, so that the link does not change the directory
		synctest.Wait()
		next.run()
		next.knows(a)
		settled(t, time.Second, a, next)
		if silent := next.Silent(); len(silent) != 1 || silent[0].ID != crashed.id.String() {
			t.Fatalf("before the shutdown it waits for %+v, want its predecessor", silent)
		}
		a.close()
		synctest.Wait()
		if silent := next.Silent(); len(silent) != 0 {
			t.Errorf("the restarted node still waits for %+v, want no member", silent)
		}
	})
}

// A crash is reported with the same cause whether the kernel closes the connection with FIN or,
// because of unread bytes, with RST.
func TestCrashHasOneCause(t *testing.T) {
	for name, end := range map[string]func(*station){
		"FIN": func(s *station) { s.host.Exit() },
		"RST": func(s *station) { reset(s.memberList.Links()[0].conn) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b := two(t, memnet.New())
				l := a.memberList.ensure(b.id).Link()
				b.dead.Store(true)
				end(b)
				<-l.done
				if why := l.endReason().Error(); !strings.Contains(why, "without a clean shutdown") {
					t.Errorf("the link ended with %q, want a report of an unclean shutdown", why)
				}
			})
		})
	}
}
