// SPDX-License-Identifier: Apache-2.0

package cache

// The primary assigns votes by the rule in this file, and status uses the rule to predict which failures the
// cluster survives.

// maxVoters limits the heartbeat traffic, since all voters send heartbeats to each other.
const maxVoters = 7

// MaxVotes returns how many of the hosts can have a vote, so that the running hosts have a majority.
// The running hosts get their votes first.
func MaxVotes(hosts, running int) int {
	votes := min(hosts, 2*running-1, maxVoters)
	// An even number of voters survives no more failures than one voter fewer, so an absent host gets
	// no vote that would make the number even.
	if votes%2 == 0 && votes > running {
		votes--
	}
	return votes
}
