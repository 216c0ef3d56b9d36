// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
)

// imageService is the name of a container's node if files are mounted for it.
const imageService = "web"

const unreachableNote = `Only this container or pod can reach the Redis port. For other clients, start it with
  -e LATERAL_BIND=0.0.0.0 -e LATERAL_REQUIREPASS=PASSWORD -p 6379:6379
`

// useMountedFiles makes the choice for which the image has no shell. Mounted files say all that the node
// does, as with --service and --config. Without any it is a Redis server.
func (c *runCmd) useMountedFiles() {
	dir := ccffiles.SystemDir()
	if c.File+c.Service+c.Join == "" && len(c.Config) == 0 && len(ccffiles.In(dir)) > 0 {
		c.Service, c.Config = imageService, []string{dir}
	}
}

func (c *runCmd) applyImageDefaults(stderr *console.Screen) {
	c.useMountedFiles()
	if c.File != "" || len(c.Config) > 0 {
		return
	}
	namesListener := len(c.Resp)+len(c.Bind) > 0 || c.UnixSocket != "" || c.Origins["requirepass"] == "--requirepass" || c.Origins["protected-mode"] != ""
	if !namesListener && c.Log != "json" {
		stderr.Printf("%s", unreachableNote)
	}
}
