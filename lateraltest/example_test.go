// SPDX-License-Identifier: Apache-2.0

package lateraltest_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/lateraltest"
)

// sessionOutlivesItsNode is an example of an application's test. It checks that an acknowledged
// session survives the loss of the node that wrote it.
func sessionOutlivesItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 3)
		sessions := lateraltest.In(c, 0, "Sessions", lateral.Text)
		if err := sessions.Put(t.Context(), "4711", "anna"); err != nil {
			t.Fatal(err)
		}
		c.Kill(0)
		user, ok, err := lateraltest.In(c, 1, "Sessions", lateral.Text).Get(t.Context(), "4711")
		if user != "anna" || !ok || err != nil {
			t.Errorf("Get on a surviving node = %q, %v, %v; want anna", user, ok, err)
		}
		c.Restart(0)
		c.AssertConverged()
	})
}

// In an application, this is an ordinary test: func TestSessionOutlivesItsNode(t *testing.T).
func Example() {
	_ = sessionOutlivesItsNode
}

// bothSidesWrite checks that writes from both sides of a partition reach every node after it heals.
func bothSidesWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := lateraltest.New(t, 3)
		c.Delay(1, 2, 20*time.Millisecond)
		c.Partition(0)
		for i, key := range []string{"left", "right"} {
			if err := lateraltest.In(c, i, "Any", lateral.Text).Put(t.Context(), key, "v"); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Hour) // virtual time, so this does not really wait
		c.Heal()
		c.AssertConverged()
		if _, ok, err := lateraltest.In(c, 2, "Any", lateral.Text).Get(t.Context(), "left"); !ok || err != nil {
			t.Errorf("Get of the other side's key: found %v, error %v; want it found", ok, err)
		}
	})
}

func ExampleCluster_Partition() {
	_ = bothSidesWrite
}
