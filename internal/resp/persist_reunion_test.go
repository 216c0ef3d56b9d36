// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// withBystander gives host 3 a file of its own, without Persist.
func withBystander(file, mapping string) func(*orderedCluster) {
	return func(c *orderedCluster) {
		c.file = func(host int) string { return map[bool]string{true: file, false: persistentFile}[host == 3] }
		c.mapping = func(host int) string { return map[bool]string{true: mapping, false: orderedMap}[host == 3] }
	}
}

func (c *orderedCluster) inDatabase(host int, database string) *conn {
	client := c.client(host)
	client.run("SELECT " + database)
	return client
}

func (c *orderedCluster) expectMissing(host int, member string) {
	c.t.Helper()
	if said := fmt.Sprint(c.persistence(host).Warnings); !strings.Contains(said, member) {
		c.t.Errorf("h%d does not say that %s is missing, but %s", host, member, said)
	}
}

func TestSmallPeerWithoutFiles(t *testing.T) {
	inOrderedCluster(t, 3, func(c *orderedCluster) {
		c.inDatabase(1, "3").run("SET early 1")
		time.Sleep(time.Second)
		c.stop(2)
		for i := range 20 {
			c.inDatabase(1+i%2*2, "3").run(fmt.Sprintf("SET key%d 1", i))
		}
		time.Sleep(time.Second)
		c.stop(1)
		c.boot(2)
		c.expectMissing(2, "h1/web")
		c.inDatabase(2, "3").run("SET late 1")
		c.stop(3)
		c.boot(1)
		time.Sleep(3 * time.Second)
		for host := range c.hosts {
			c.inDatabase(host, "3").expect("#22", "DBSIZE")
		}
	}, withBystander(orderedFile+"jcs.region.Rep.cacheattributes.MaxObjects=4\n", orderedMap))
}

func TestStaleHostWaitsForALaterMember(t *testing.T) {
	inBothModes(t, 2, func(c *orderedCluster, on func(int) *conn) {
		on(1).run("SET session 1", "SET kept 1")
		c.stop(2)
		c.boot(3)
		c.stop(1)
		on(3).run("DEL session")
		c.stop(3)
		c.start(1)
		c.start(2)
		time.Sleep(20 * time.Second)
		for host := range c.hosts {
			if c.hosts[host].node.Ready() == nil {
				c.t.Errorf("h%d does not wait for h3", host)
			}
		}
		time.Sleep(15 * time.Second)
		c.expectMissing(1, "h3/web")
		c.expectMissing(2, "h3/web")
		c.boot(3)
		time.Sleep(3 * time.Second)
		for host := range c.hosts {
			on(host).expectContents("kept=1")
			if said := c.persistence(host).Warnings; len(said) > 0 {
				c.t.Errorf("h%d still says %s", host, said)
			}
		}
	})
}

func TestEmptyHostSaysWhatItsSourceLacks(t *testing.T) {
	inPersistentCluster(t, 2, func(c *orderedCluster) {
		c.client(1).run("SET session 1")
		c.stop(2)
		c.client(1).run("DEL session")
		c.stop(1)
		c.boot(3)
		c.boot(2)
		c.expectMissing(2, "h1/web")
		c.expectMissing(3, "h1/web")
	})
}

// The tombstone of a member stays until its collection is next written, which the merge with a stale copy does.
func TestMemberRemovedJustBeforeAReturn(t *testing.T) {
	inBothModes(t, 2, func(c *orderedCluster, on func(int) *conn) {
		for pause := time.Duration(0); pause < 4*time.Second; pause += 500 * time.Millisecond {
			on(1).run("SADD set kept gone")
			c.stop(2)
			on(1).run("SREM set gone")
			time.Sleep(pause)
			c.boot(2)
			on(1).expectContents("set=kept")
			on(2).expectContents("set=kept")
		}
	})
}

func TestBriefLinkDeniesNoProlongedKey(t *testing.T) {
	for _, lasts := range []time.Duration{120, 170, 220} {
		inPersistentCluster(t, 2, func(c *orderedCluster) {
			c.inDatabase(1, "3").run("SET session 1 EX 10")
			c.stop(1)
			c.inDatabase(2, "3").run("EXPIRE session 9000")
			c.stop(2)
			c.boot(1)
			c.inDatabase(1, "3").run("SET other 1")
			time.Sleep(2 * time.Minute)
			c.delay(1, 2, 25*time.Millisecond)
			c.delay(2, 1, 25*time.Millisecond)
			c.start(2)
			time.Sleep(lasts * time.Millisecond)
			c.crash(2)
			time.Sleep(10 * time.Second)
			c.boot(2)
			c.inDatabase(2, "3").expectContents("other=1; session=1")
		})
	}
}

// Host 3 has prolonged a key that has expired on the others, and merges with host 2 before it meets host 1.
// The writes that it then has in common with host 1 do not show that they were ever together.
func TestWritesFromAThirdHostDenyNoProlongedKey(t *testing.T) {
	for name, restarts := range map[string]bool{"in its files": true, "by the running process": false} {
		t.Run(name, func(t *testing.T) {
			inPersistentCluster(t, 3, func(c *orderedCluster) {
				c.inDatabase(1, "3").run("SET session 1 EX 100")
				time.Sleep(time.Second)
				c.stop(1)
				c.stop(2)
				if !restarts {
					c.stop(3)
					c.boot(3)
				}
				c.inDatabase(3, "3").run("EXPIRE session 9000")
				if restarts {
					c.stop(3)
				}
				c.net.Partition(orderedAddr(1), orderedAddr(3))
				c.net.Partition(orderedAddr(2), orderedAddr(3))
				time.Sleep(2 * time.Minute)
				c.boot(1, 2)
				c.inDatabase(1, "3").run("SET early 1")
				time.Sleep(time.Second)
				if restarts {
					c.start(3)
				} else {
					c.inDatabase(3, "3").run("SET late 1")
				}
				c.net.Partition(orderedAddr(1), orderedAddr(2))
				c.net.Heal(orderedAddr(2), orderedAddr(3))
				time.Sleep(20 * time.Second)
				c.inDatabase(1, "3").run("SET apart 1")
				c.net.Heal(orderedAddr(1), orderedAddr(3))
				time.Sleep(20 * time.Second)
				c.net.HealAll()
				time.Sleep(time.Minute)
				for host := range c.hosts {
					c.inDatabase(host, "3").expect("1", "GET", "session")
				}
			})
		})
	}
}
