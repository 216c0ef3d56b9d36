// SPDX-License-Identifier: Apache-2.0

package shared

import (
	"testing"

	"lateral/internal/testutil/meshtest"
)

func FuzzFrames(f *testing.F) {
	meshtest.Fuzz(f, func(s *meshtest.Station) { NewGossip(s.Mesh, New(Config{})) },
		meshtest.Frame(frameSettings, AppendEntries([]byte{1}, []Entry{{Name: "a", Value: "b", Version: 1}})),
		meshtest.Frame(frameSettings), meshtest.Frame(frameConfirm, 1), meshtest.Frame(frameStored, 1, []byte("failed")),
		meshtest.Frame(frameInForce, []byte(`{"timeout":{"value":"1"}}`)))
}
