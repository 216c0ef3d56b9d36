// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"slices"
	"testing"

	"lateral/internal/base/cache"
)

// Changes that could not be delivered to Java nodes are summarized in one note per kind of loss, with the most
// frequent cause.
func TestLossNotes(t *testing.T) {
	e := cache.EndpointStatus{Endpoint: "LTCP", JavaLosses: []cache.JavaLoss{{Kind: cache.LossUntold, To: "jcs-3", Region: "User", Why: "a key that is not UTF-8", Count: 4}}}
	for i := range 25 {
		e.JavaLosses = append(e.JavaLosses, cache.JavaLoss{Kind: cache.LossClass, From: "jcs-1.3", To: "jcs-3", Region: "User", Class: fmt.Sprint("com.example.C", i), Why: "only who has this class can read it", Count: 3})
	}
	notes := lossNotes(&cache.Status{Host: "h", Service: "s"}, &e)
	want := []string{"h/s LTCP: 4 changes that could not be sent to Java nodes, most of them lateral → jcs-3 (a key that is not UTF-8): lateral stats --service s",
		"h/s LTCP: 75 relayed values with an application class, most of them jcs-1.3 → jcs-3 (com.example.C0, only who has this class can read it): lateral stats --service s"}
	if !slices.Equal(notes, want) {
		t.Errorf("notes = %q, want %q", notes, want)
	}
}
