// SPDX-License-Identifier: Apache-2.0

package cache

import "testing"

func TestMaxVotes(t *testing.T) {
	for _, c := range []struct{ hosts, running, want int }{
		{1, 1, 1},
		{2, 1, 1},
		{2, 2, 2},
		{3, 2, 3},
		{4, 3, 3}, // a vote for the absent host would make the number of votes even
		{4, 4, 4},
		{5, 2, 3}, // two running hosts are a majority of at most three
		{6, 4, 5},
		{9, 9, 7},
	} {
		if got := MaxVotes(c.hosts, c.running); got != c.want {
			t.Errorf("%d of %d hosts run: got %d votes, want %d", c.running, c.hosts, got, c.want)
		}
	}
}
