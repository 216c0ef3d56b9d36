// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
)

// imageService is the service name that the container image uses if configuration files are
// mounted.
const imageService = "web"

const unreachableNote = `Only this container or pod can reach the Redis port. For other clients, start it with
  -e LATERAL_BIND=0.0.0.0 -e LATERAL_REQUIREPASS -p 6379:6379
after you have made a password: export LATERAL_REQUIREPASS=$(openssl rand -hex 16)
`

// useMountedFiles configures the service from the files mounted in the container, as if --service
// and --config had been given. It does nothing if there are no such files, or if a file, a service
// name or an invitation was given. The image has no shell, so an entrypoint script cannot make this
// choice.
func (c *runCmd) useMountedFiles() {
	dir := ccffiles.SystemDir()
	if c.File+c.Service+c.Join == "" && len(c.Config) == 0 && len(ccffiles.In(dir)) > 0 {
		c.Service, c.Config = imageService, []string{dir}
	}
}

// applyImageDefaults implements --image-defaults. Without configuration files the container is a
// plain Redis server, and a hint is printed if that server may be unreachable from outside.
func (c *runCmd) applyImageDefaults(stderr *console.Screen) {
	c.useMountedFiles()
	if c.File != "" || len(c.Config) > 0 {
		return
	}
	namesListener := len(c.Resp) > 0 || c.SettingFlags["bind"]+c.SettingFlags["unixsocket"] != "" || c.Origins["requirepass"] == "--requirepass" || c.Origins["protected-mode"] != ""
	if !namesListener && c.Log != "json" {
		stderr.Printf("%s", unreachableNote)
	}
}
