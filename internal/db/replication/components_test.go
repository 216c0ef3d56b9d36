// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"reflect"
	"testing"
)

func TestPartsCallDownward(t *testing.T) {
	rank := map[reflect.Type]int{reflect.TypeFor[*Replicator](): reflect.TypeFor[Replicator]().NumField()}
	for part := range reflect.TypeFor[Replicator]().Fields() {
		rank[reflect.PointerTo(part.Type)] = part.Index[0]
		if part.Anonymous && part.Name != "core" {
			t.Errorf("the part %s is embedded", part.Name)
		}
	}
	for part := range reflect.TypeFor[Replicator]().Fields() {
		for field := range part.Type.Fields() {
			used, isPart := rank[field.Type]
			if isPart && (used > part.Index[0] || field.Anonymous) {
				t.Errorf("%s has the field %s, which is embedded or not declared before it", part.Name, field.Name)
			}
		}
	}
}
