// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"

	"lateral/internal/cluster/jcs"
)

// receivers returns the Java nodes to which the changes of a region are sent.
func (l *Links) receivers(region string) []*peer {
	if l.c.ListenOnly {
		return nil
	}
	return slices.DeleteFunc(l.list(), func(p *peer) bool { return !p.shares(region) || jcs.IsObserver(p.id()) })
}

// Receivers counts the Java nodes to which the changes of a region are sent.
func (l *Links) Receivers(region string) (connected, down int) {
	for _, p := range l.receivers(region) {
		if p.connected() {
			connected++
		} else {
			down++
		}
	}
	return connected, down
}

// Reads reports whether all connected Java nodes of a region can deserialize a key. A node that
// cannot would close the connection, and lose the messages that follow the key. So the key is
// tested with a get request, which uses a separate connection. This works only for JCS 1.3. Later
// versions do not reply to a miss, and count as unable to read the key.
//
// A node logs each failure, so the results are cached for as long as it stays connected. The cache
// is unbounded, so callers must test only a few keys.
func (l *Links) Reads(ctx context.Context, region, key string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, heldTime)
	defer cancel()
	for _, p := range l.receivers(region) {
		if !p.connected() {
			continue
		}
		reads, err := p.reads(ctx, region, key)
		if err != nil {
			return false, fmt.Errorf("the Java node at %s: %w", p.addr, err)
		}
		if !reads {
			return false, nil
		}
	}
	return true, nil
}

func (p *peer) reads(ctx context.Context, region, key string) (bool, error) {
	p.mu.Lock()
	g, answers := p.gen, p.readable
	reads, known := answers[key]
	p.mu.Unlock()
	if known || g.Family != jcs.JCS13.Family {
		return reads, nil
	}
	object, err := g.JavaKey(region, key)
	if err != nil {
		return false, err
	}
	reads, err = p.deserializes(ctx, g, jcs.Element{Region: region, Key: object})
	if err != nil {
		return false, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	answers[key] = reads
	return reads, nil
}

// deserializes sends e to a JCS 1.3 node in a get request. It returns true if the node replies, and
// false if the node closes the connection, as it does after a message that it cannot deserialize.
func (p *peer) deserializes(ctx context.Context, g *jcs.Generation, e jcs.Element) (bool, error) {
	// Try twice, because one connection may close for an unrelated reason.
	for range 2 {
		_, err := p.request(ctx, g, jcs.Message{Op: jcs.Get, Element: e})
		if !closedByPeer(err) {
			return err == nil, err
		}
	}
	return false, nil
}

// closedByPeer reports whether err means that the other end has closed the connection.
func closedByPeer(err error) bool {
	return slices.ContainsFunc([]error{errHungUp, io.EOF, io.ErrUnexpectedEOF, syscall.ECONNRESET, syscall.EPIPE}, func(target error) bool { return errors.Is(err, target) })
}
