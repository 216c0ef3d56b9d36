// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"lateral/internal/resp/command"
	"lateral/internal/resp/wire"
)

// PUBSUB reports the subscribers of all linked nodes: libraries use it to count the members of their
// own cluster. Queries and listings are JSON between nodes, in which names are base64.

// A listing has what a node knows of its subscribers.
type listing struct {
	Names    [][]byte // of channels
	Patterns [][]byte
	Counts   []int64 // of subscribers, for each channel of the query
	Long     bool    // there are more than fit into one message
}

// A listingQuery asks for one of the parts of a listing.
type listingQuery struct {
	What    string // channels, numsub, numpat, shardchannels, shardnumsub
	Pattern []byte // of channels
	All     bool   // no pattern was given; * alone misses the empty name
	Of      [][]byte
}

const (
	// maxListing bounds a query or a listing, and leaves room for the rest of its frame.
	maxListing = command.MaxMessage - 1024
	// listTime is how long other nodes have to report their subscribers. If there is a node of a
	// version that does not answer, the caller waits for all of it.
	listTime = 250 * time.Millisecond
)

func runPubSub(c *client, args [][]byte) error {
	switch what, rest := strings.ToLower(string(args[1])), args[2:]; {
	case (what == "channels" || what == "shardchannels") && len(rest) <= 1:
		return listChannels(c, what, rest)
	case what == "numsub" || what == "shardnumsub":
		return countSubscribers(c, what, rest)
	case what == "numpat" && len(rest) == 0:
		all, err := listEverywhere(c, listingQuery{What: what})
		c.out.Int(int64(len(all.Patterns)))
		return err
	}
	return command.ErrSubcommand
}

func listChannels(c *client, what string, pattern [][]byte) error {
	q := listingQuery{What: what, Pattern: []byte("*"), All: len(pattern) == 0}
	if len(pattern) > 0 {
		q.Pattern = pattern[0]
	}
	all, err := listEverywhere(c, q)
	c.out.Array(len(all.Names))
	for _, name := range all.Names {
		c.out.Bytes(name)
	}
	return err
}

func countSubscribers(c *client, what string, channels [][]byte) error {
	c.out.Array(2 * len(channels))
	if len(channels) == 0 {
		return nil
	}
	all, err := listEverywhere(c, listingQuery{What: what, Of: channels})
	for i, channel := range channels {
		c.out.Bytes(channel)
		c.out.Int(all.Counts[i])
	}
	return err
}

// listEverywhere combines the listings of all linked nodes. In a transaction, which blocks other
// clients, it is that of this node alone.
func listEverywhere(c *client, q listingQuery) (all listing, err error) {
	all = c.server.subscribers.list(&q)
	mesh := c.server.config.Mesh
	if mesh == nil || c.session.Transaction().Active() {
		return all, nil
	}
	question, err := json.Marshal(q)
	if err != nil || len(question) > maxListing {
		return all, wire.OverLimit("ask for fewer channels at once")
	}
	c.session.MayWait()
	ctx, cancel := context.WithTimeout(c.session.Context(), listTime)
	defer cancel()
	for _, answer := range mesh.Ask(ctx, string(question)) {
		var other listing
		if err := json.Unmarshal([]byte(answer), &other); err != nil {
			continue // a node that serves no RESP answers with nothing
		}
		if other.Long {
			return all, wire.OverLimit("another node has more channels or patterns than one message holds: ask with a pattern, or PUBSUB NUMSUB")
		}
		all.Names = append(all.Names, other.Names...)
		all.Patterns = append(all.Patterns, other.Patterns...)
		for i := range min(len(other.Counts), len(all.Counts)) {
			all.Counts[i] += other.Counts[i]
		}
	}
	all.Names = sortedOnce(all.Names)
	all.Patterns = sortedOnce(all.Patterns)
	return all, nil
}

func sortedOnce(names [][]byte) [][]byte {
	slices.SortFunc(names, bytes.Compare)
	return slices.CompactFunc(names, bytes.Equal)
}

// list answers a query for this node.
func (s *subscribers) list(q *listingQuery) (l listing) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	channels := s.names[byChannel]
	what, shard := strings.CutPrefix(q.What, "shard")
	if shard {
		channels = s.names[byShardChannel]
	}
	switch what {
	case "channels":
		for name := range channels {
			if q.All || command.MatchGlob(string(q.Pattern), name) {
				l.Names = append(l.Names, []byte(name))
			}
		}
	case "numpat":
		for name := range s.names[byPattern] {
			l.Patterns = append(l.Patterns, []byte(name))
		}
	case "numsub":
		for _, name := range q.Of {
			l.Counts = append(l.Counts, int64(len(channels[string(name)])))
		}
	}
	return l
}

// answer is list in the encoding between nodes.
func (s *subscribers) answer(question string) string {
	var q listingQuery
	if err := json.Unmarshal([]byte(question), &q); err != nil {
		return ""
	}
	encoded, err := json.Marshal(s.list(&q))
	if err == nil && len(encoded) > maxListing {
		encoded, err = json.Marshal(listing{Long: true})
	}
	if err != nil {
		return ""
	}
	return string(encoded)
}
