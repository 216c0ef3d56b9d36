// SPDX-License-Identifier: Apache-2.0

//go:build ci

package lateral

import (
	"testing"
)

func TestHostFieldsReachTheEndpoint(t *testing.T) {
	c, err := (&Config{Cluster: "shop", Witness: true, Ephemeral: true}).settings()
	if err != nil {
		t.Fatal(err)
	}
	if l := c.Auxiliaries[0].Lateral; !l.Witness || !l.Ephemeral {
		t.Errorf("endpoint = %+v, want Witness and Ephemeral", l)
	}
}
