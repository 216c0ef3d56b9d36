// SPDX-License-Identifier: Apache-2.0

package web

import "lateral/internal/app/web"

type (
	Front     = web.Front
	Dashboard = web.Dashboard
	Entrance  = web.Entrance
	View      = web.View
)

var NodeView = web.NodeView
