// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/internal/redis/resp/handover"
)

// handedOver maps the fields of client to the fields of handover.Client that carry them.
var handedOver = map[string]string{
	"id": "ID", "born": "Age", "restart": "Listener Blocked Deadline",
	"authenticated": "Authenticated", "access": "User Password",
	"name": "Name", "libName": "LibName", "libVersion": "LibVersion",
	"session": "Database", "out": "RESP3", "replyMode": "Replies", "monitoring": "Monitors",
	"readsReplicas": "ReadsReplicas", "usedAsMaster": "UsedAsMaster",
	"subscriptions": "Subscriptions", "track": "Tracking", "tx": "Transaction Watches WatchedKey",
	"in": "Input", "early": "Input", "batch": "Input", "output": "Output", "pushes": "Output",
}

// transient lists the other fields of client, by the reason why a restart may forget them.
var transient = map[string]string{
	"the next process derives it from the connection or from the handed-over fields": `server conn socket ip cancel trusted
		renames onClusterPort subscribed unauthenticatedSince published loopHandler memory runner mu`,
	"it is only used while a request runs": `bound relay partial attempt commit waiting unblock blocksOnDatabase connected held mutedFrom reading
		measureLimit mayWait mayOverdraw sender refusals peers peerClientLists`,
	"a client in this state is closed instead":        "killed hungUp closing sync upload",
	"it is a statistic or a timer, which starts anew": "lastActive placement counters stopwatch waits waitedForDataAt",
}

// A new field of client must be handed over at a restart, or be listed as transient.
func TestEachFieldOfAClientIsHandedOverOrTransient(t *testing.T) {
	unseen := map[string]bool{}
	for name := range handedOver {
		unseen[name] = true
	}
	for _, names := range transient {
		for _, name := range strings.Fields(names) {
			unseen[name] = true
		}
	}
	for field := range reflect.TypeFor[client]().Fields() {
		if !unseen[field.Name] {
			t.Errorf("client.%s is neither handed over (see snapshot) nor listed as transient", field.Name)
		}
		delete(unseen, field.Name)
	}
	for name := range unseen {
		t.Errorf("%s is listed, but is no field of client", name)
	}
}

// Each field of the handed-over state must be saved by the old process, and used by the new one.
func TestEachHandedOverFieldIsSavedAndRestored(t *testing.T) {
	var carriers []string
	for _, names := range handedOver {
		carriers = append(carriers, strings.Fields(names)...)
	}
	for _, file := range []string{"restart_park.go", "restart_resume.go"} {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for field := range reflect.TypeFor[handover.Client]().Fields() {
			if !slices.Contains(carriers, field.Name) {
				t.Errorf("handover.Client.%s carries no field of client", field.Name)
			}
			if !regexp.MustCompile(`\.` + field.Name + `\b|\b` + field.Name + `: `).Match(source) {
				t.Errorf("%s does not use handover.Client.%s", file, field.Name)
			}
		}
	}
}
