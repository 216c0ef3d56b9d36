// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"lateral/internal/base/cache"
)

// Members lists and forgets the unreachable members of a node's meshes. A *lateral.Node implements
// it.
type Members interface {
	Silent() []cache.SilentMember
	Forget(member string) ([]cache.SilentMember, error)
}

// maxMemberName is the maximum length of "host/service.endpoint", where each of the three parts has
// at most 255 bytes.
const maxMemberName = 3*255 + 2

func (f *Front) silent(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, f.Members.Silent())
}

// forget makes the node forget the member whose name is in the request body.
func (f *Front) forget(w http.ResponseWriter, r *http.Request) {
	name, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxMemberName))
	if err != nil {
		writeError(w, fmt.Errorf("%w: the name of a member has at most %d bytes", ErrRequest, maxMemberName))
		return
	}
	gone, err := f.Members.Forget(string(name))
	if err != nil {
		writeError(w, err)
		return
	}
	writeJSON(w, http.StatusOK, gone)
}

// Silent returns the members that are unreachable, but still count as part of the mesh.
func (c *Client) Silent(ctx context.Context) (s []cache.SilentMember, err error) {
	return s, c.requestJSON(ctx, http.MethodGet, "/v1/silent", nil, &s)
}

// Forget makes the service forget an unreachable member: see lateral.Node.Forget.
func (c *Client) Forget(ctx context.Context, member string) (gone []cache.SilentMember, err error) {
	return gone, c.requestJSON(ctx, http.MethodPost, "/v1/forget", strings.NewReader(member), &gone)
}
