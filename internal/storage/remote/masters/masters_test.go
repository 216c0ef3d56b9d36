// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
)

// Slot returns the same values as CLUSTER KEYSLOT.
func TestSlot(t *testing.T) {
	for key, want := range map[string]int{"123456789": 12739, "foo": 12182, "a{foo}{b}": 12182, "{}foo": 9500, "": 0} {
		if got := Slot(key); got != want {
			t.Errorf("Slot(%q) = %d, want %d", key, got, want)
		}
	}
}

func TestRedirection(t *testing.T) {
	for text, want := range map[string]string{"MOVED 1 10.0.0.2:7": "10.0.0.2:7", "ASK 1 ::2:7": "[::2]:7", "MOVED 1 :7": "sender:7", "MOVED 1 ?:7": "sender:7"} {
		if got := redirectedTo(errors.New(text), "sender:1"); got != want {
			t.Errorf("redirectedTo(%s) = %s, want %s", text, got, want)
		}
	}
}

func TestAllNodesOfALargeClusterGetATurn(t *testing.T) {
	var addrs []string
	for i := range 100 {
		addrs = append(addrs, fmt.Sprint(i))
	}
	asked := map[string]int{}
	for turn := range uint64(7) {
		for _, addr := range takeTurns(addrs, turn) {
			asked[addr]++
		}
	}
	if len(asked) != len(addrs) || asked["0"] != 7 || asked["50"] != 1 {
		t.Errorf("requests per node in 7 turns = %v, want the first node each time, and the others about once", asked)
	}
}

func FuzzAnswers(f *testing.F) {
	f.Add("MOVED 1 [::2]:7")
	f.Add("#\r\nmaxmemory:1\r\nmaxmemory_policy:volatile-lru\r\n")
	f.Add("")
	f.Add(someNodes)
	f.Add(someReplication)
	f.Fuzz(func(t *testing.T, text string) {
		if to := redirectedTo(errors.New(text), "sender:1"); !strings.Contains(to, ":") {
			t.Errorf("%q has no port", to)
		}
		if id := Nodes(text).Own().Node; Nodes(text).IsOwnOrFailed(id) != (id != "") {
			t.Errorf("the node %q is not found again", id)
		}
		if r, err := parseCluster("sender:1", text, &new(Reply).ValkeyMessage); err == nil || !strings.Contains(text, r.Self) {
			t.Errorf("a report without slots = %+v, %v; want an error, and an ID from the text", r, err)
		}
		if r, _ := Info(text).Replication(); len(r.Acked) > maxNodes {
			t.Errorf("parsed %d replicas, want at most maxNodes", len(r.Acked))
		}
		if policy := Info(text).Field("maxmemory_policy"); strings.Contains(policy, "\r") || !strings.Contains(text, policy) {
			t.Errorf("the policy is %q, want a substring of one input line", policy)
		}
	})
}

func TestManualHasThePermissions(t *testing.T) {
	manual, err := os.ReadFile("../../../../docs/reference/valkey-tier.md")
	if err != nil || !strings.Contains(strings.ReplaceAll(string(manual), "'", ""), "~lateral:* -@all "+Permissions()+"\n") {
		t.Errorf("the manual lacks a user with the rules %s: %v", Permissions(), err)
	}
}

const someReplication = "# Server\r\nrun_id:abc\r\nsync_full:2\r\nsync_partial_ok:1\r\nrole:master\r\nconnected_slaves:2\r\n" +
	"slave0:ip=::1,port=7,state=online,offset=40,lag=0,type=replica\r\nslave1:ip=b,port=7,state=wait_bgsave,offset=9,lag=0\r\n" +
	"master_replid:id\r\nmaster_replid2:other\r\nmaster_repl_offset:42\r\n"

func TestReplication(t *testing.T) {
	want := Replication{Run: "abc", History: "id", IsMaster: true, Offset: 42, Syncs: 3, Acked: []uint64{40, 0}, PreviousHistory: "other"}
	if got, known := Info(someReplication).Replication(); !known || !reflect.DeepEqual(got, want) {
		t.Errorf("Replication = %+v, want %+v", got, want)
	}
	if _, known := Info("").Replication(); known {
		t.Error("Replication of an empty INFO is known, want unknown")
	}
}

const someNodes = `a 192.0.2.1:7@10007 master,fail - 0 1 1 disconnected
b 192.0.2.2:7@10007,name myself,master - 0 0 2 connected 0-99 [100-<-c]
c 192.0.2.3:7@10007 master,fail?,nofailover - 0 1 3 connected 100-16383
`

func TestNodes(t *testing.T) {
	moving, still := Nodes(someNodes).Own(), Nodes(strings.Replace(someNodes, " [100-<-c]", "", 1)).Own()
	if moving.Node != "b" || !moving.Moving || still.Moving || still.Slots == moving.Slots {
		t.Errorf("Own = %+v during a migration and %+v otherwise, want node b with different Moving and Slots", moving, still)
	}
	if !Nodes(someNodes).movesSlotWith("c") || Nodes(someNodes).movesSlotWith("a") {
		t.Error("want movesSlotWith to be true for node c and false for node a")
	}
	for id, want := range map[string]bool{"a": true, "b": true, "c": false, "removed": false} {
		if Nodes(someNodes).IsOwnOrFailed(id) != want {
			t.Errorf("want IsOwnOrFailed = %v for node %s", want, id)
		}
	}
}
