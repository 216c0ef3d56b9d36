// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"errors"
	"slices"
	"testing"

	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/ops/inspect"
)

// If a local service starts while lateral mesh queries the others, it is queried too before the mesh is reported as
// complete.
func TestSurveyIncludesNewServices(t *testing.T) {
	gone := errors.New("all have stopped")
	for _, c := range []struct {
		what     string
		lists    [][]string // the running services at each call; nil means none
		complete bool
		asked    []string
		err      error
	}{
		{"none starts", [][]string{{"a"}, {"a"}}, true, []string{"a"}, nil},
		{"one starts", [][]string{{"a"}, {"a", "b"}, {"a", "b"}}, true, []string{"a", "a, b"}, nil},
		{"it is incomplete anyhow", [][]string{{"a"}, {"a", "b"}}, false, []string{"a"}, nil},
		{"none runs", [][]string{nil}, true, nil, gone},
		{"they stop", [][]string{{"a"}, nil}, true, []string{"a"}, gone},
	} {
		var asked []string
		list := func() (cs []*web.Client, err error) {
			if c.lists[0] == nil {
				return nil, gone
			}
			for _, name := range c.lists[0] {
				cs = append(cs, web.NewClient(name, "/nowhere"))
			}
			c.lists = c.lists[1:]
			return cs, nil
		}
		r, err := surveyUntilStable(list, func(cs []*web.Client) *inspect.Report {
			asked = append(asked, inspect.Names(cs))
			return &inspect.Report{MeshStatus: cache.MeshStatus{Complete: c.complete}}
		})
		if !slices.Equal(asked, c.asked) || err != c.err || (r == nil) != (err != nil) {
			t.Errorf("%s: asked %q, want %q; %v", c.what, asked, c.asked, err)
		}
	}
}
