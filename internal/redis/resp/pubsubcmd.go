// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"encoding/json"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// PUBSUB reports the subscribers of all connected nodes, because libraries use it to count the
// members of their own clusters.

// A listing is the answer to a PUBSUB query.
type listing struct {
	Names    [][]byte // channel names
	Patterns [][]byte
	Counts   []int64 // the number of subscribers of each channel in listingQuery.Of
}

// A listingQuery describes a PUBSUB subcommand, in a form that can be sent to another node.
type listingQuery struct {
	What    string // the subcommand: channels, numsub, numpat, shardchannels or shardnumsub
	Pattern []byte // selects the channels to list
	All     bool   // no pattern was given; unlike "*", this also matches the empty name
	Of      [][]byte
}

func runPubSub(r *command.Runner, w *wire.Writer, args [][]byte) (err error) {
	closed := closeIfMasterMoved(localClientOf(r))
	if closed {
		return nil
	}
	var all listing
	switch what, rest := strings.ToLower(string(args[1])), args[2:]; {
	case (what == "channels" || what == "shardchannels") && len(rest) <= 1:
		q := listingQuery{What: what, Pattern: []byte("*"), All: len(rest) == 0}
		if !q.All {
			q.Pattern = rest[0]
		}
		all, err = listSubscribers(r, q)
		w.Array(len(all.Names))
		for _, name := range all.Names {
			w.Bytes(name)
		}
	case what == "numsub" || what == "shardnumsub":
		all, err = listSubscribers(r, listingQuery{What: what, Of: rest})
		w.Array(2 * len(rest))
		for i, channel := range rest {
			w.Bytes(channel)
			w.Int(all.Counts[i])
		}
	case what == "numpat" && len(rest) == 0:
		all, err = listSubscribers(r, listingQuery{What: what})
		w.Int(int64(len(all.Patterns)))
	default:
		return command.ErrSubcommand
	}
	return err
}

func listSubscribers(r *command.Runner, q listingQuery) (all listing, err error) {
	if leavesTotalsToMaster(localClientOf(r)) {
		return listing{Counts: make([]int64, len(q.Of))}, nil
	}
	s := serverOf(r)
	peers := s.config.Bus
	if hub := peers.Hub(); hub != 0 && !r.Session.Transaction().Active() {
		return s.listAtHub(r.Session, hub, q)
	}
	return listLinked(peers, q), nil
}

// listAtHub sends a light host's PUBSUB query to its hub, the primary through which it reaches the
// other nodes. A light host does not know their subscribers itself.
func (s *Server) listAtHub(ks *keyspace.Session, hub cache.NodeID, q listingQuery) (all listing, err error) {
	defer ks.Stopwatch.BeginWait(keyspace.WaitPrimary).End()
	ks.MayWait()
	ctx, cancel := context.WithTimeout(ks.Context(), peerReplyTimeout)
	defer cancel()
	question, _ := json.Marshal(q) // cannot fail for these field types
	replies, _ := s.config.Bus.Survey(ctx, hub, verbListing, string(question))
	if len(replies) > 0 {
		err = json.Unmarshal([]byte(replies[0].Text), &all)
	}
	if len(replies) == 0 || err != nil || len(all.Counts) != len(q.Of) {
		return listing{Counts: make([]int64, len(q.Of))}, errNoListing
	}
	return all, nil
}

const errNoListing = wire.Error("ERR the primary, which knows the subscribers of all hosts, has not answered")

// answerListing answers a PUBSUB query that a light host sent as JSON with listAtHub.
func (s *Server) answerListing(question string) string {
	var q listingQuery
	if err := json.Unmarshal([]byte(question), &q); err != nil {
		return ""
	}
	answer, _ := json.Marshal(listLinked(s.config.Bus, q)) // cannot fail for these field types
	return string(answer)
}

// listLinked answers a query for this node and its peers.
func listLinked(peers *bus.Bus, q listingQuery) (all listing) {
	kind := bus.Channel
	what, shard := strings.CutPrefix(q.What, "shard")
	if shard {
		kind = bus.ShardChannel
	}
	switch what {
	case "channels":
		for _, name := range peers.Names(kind) {
			if q.All || command.MatchGlob(string(q.Pattern), name) {
				all.Names = append(all.Names, []byte(name))
			}
		}
	case "numpat":
		for _, name := range peers.Names(bus.Pattern) {
			all.Patterns = append(all.Patterns, []byte(name))
		}
	case "numsub":
		for _, name := range q.Of {
			all.Counts = append(all.Counts, int64(peers.Subscribers(bus.Topic{Kind: kind, Name: string(name)})))
		}
	}
	return all
}
