// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/meshtest"
)

// newExchangeNode returns a station whose Exchange answers questions with answer.
func newExchangeNode(t *testing.T, n *memnet.Net, host int, answer func(string) string) (s *meshtest.Station, e *Exchange) {
	s = meshtest.New(t, n, host, cache.NodeID(host), func(c *mesh.Config) {
		e = NewExchange(ExchangeConfig{Node: c.Node, Meshes: func() []*mesh.Mesh { return []*mesh.Mesh{s.Mesh} }, Answer: answer})
		c.Message = e.Deliver
	})
	return s, e
}

// A question is sent again if its link breaks before the answer has arrived.
func TestQuestionOutlastsItsLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		reset := sync.OnceFunc(func() { n.Cut(meshtest.At(1), meshtest.At(2)) })
		a, asker := newExchangeNode(t, n, 1, nil)
		b, _ := newExchangeNode(t, n, 2, func(question string) string { reset(); return question + "!" })
		meshtest.Join(t, a, b)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if answers, silent := asker.Ask(ctx, "a"); !slices.Equal(answers, []string{"a!"}) || silent != 0 {
			t.Errorf("Ask = %q, %d silent; want [a!], 0", answers, silent)
		}
	})
}

// FuzzQuestion checks that a message of a peer is answered only if it is a whole question.
func FuzzQuestion(f *testing.F) {
	const header = "0123456789abcdef"
	f.Add(channelAsk, header+questionPrefix+"{}")
	f.Add(channelAsk, header[1:])
	f.Add(channelAnswer, header)
	f.Fuzz(func(t *testing.T, channel, message string) {
		synctest.Test(t, func(t *testing.T) {
			answer := func(question string) string {
				if channel != channelAsk || message[questionHeaderSize:] != questionPrefix+question {
					t.Errorf("the message %q on channel %q was taken for the question %q", message, channel, question)
				}
				return ""
			}
			NewExchange(ExchangeConfig{Meshes: func() []*mesh.Mesh { return nil }, Answer: answer}).Deliver(2, channel, message)
			synctest.Wait()
		})
	})
}
