// SPDX-License-Identifier: Apache-2.0

package gossip

import (
	"testing"

	"lateral/internal/db/shared"
	"lateral/internal/testutil/meshtest"
)

func FuzzFrames(f *testing.F) {
	meshtest.Fuzz(f, func(s *meshtest.Station) { New(s.Mesh, shared.New(shared.Config{})) },
		meshtest.Frame(frameSettings, shared.AppendEntries([]byte{1}, []shared.Entry{{Name: "a", Value: "b", Version: 1}})),
		meshtest.Frame(frameSettings), meshtest.Frame(frameConfirm, 1), meshtest.Frame(frameStored, 1, []byte("failed")),
		meshtest.Frame(frameInForce, []byte(`{"timeout":{"value":"1"}}`)))
}
