// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"encoding/json"
	"errors"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/db/shared"
	"lateral/internal/db/witnessadmin"
	"lateral/internal/redis/wire"
)

// The setting sql-witness is not a row of package setting. Its value contains a password, and makes the hosts connect to
// another server and read certificate files. So it has no flag, and Redis clients can neither read nor change it.

var errWitnessNeedsTool = errors.New("only lateral config set sql-witness can change it, on a host of the cluster")

// witnessSetting returns the value of sql-witness without the password.
func (s *Server) witnessSetting() cache.Setting {
	if witness, isOn := witnessadmin.Stored(s.config.Shared); isOn {
		return cache.Setting{Value: witness.Server, Where: shared.Source}
	}
	return cache.Setting{Value: witnessadmin.Off, Where: "default"}
}

// witnessRequestIn returns the verb and the value of a request of LATERAL.CONFIG about sql-witness, or "". The verbs are:
//
//	set URL, set off  changes the setting
//	accept URL        also records that the operator accepts a server on the machine of a host
//	try URL           changes nothing, and replies with witnessadmin.Findings
//	login             logs in to the current server again, and replies with a cache.SQLWitnessHost
func witnessRequestIn(args [][]byte) (verb, value string) {
	if len(args) < 3 || settingName(args[2]) != witnessadmin.Name {
		return "", ""
	}
	switch verb := strings.ToLower(string(args[1])); {
	case len(args) == 4 && (verb == "set" || verb == "accept" || verb == "try"):
		return verb, string(args[3])
	case len(args) == 3 && verb == "unset":
		return "set", witnessadmin.Off
	case len(args) == 3 && verb == "login":
		return verb, ""
	}
	return "", ""
}

// runWitnessRequest runs the result of witnessRequestIn. A change replies with all settings.
func (c *client) runWitnessRequest(verb, value string) (err error) {
	admin := c.server.config.SQLWitness
	if admin == nil {
		return wire.Error("ERR a SQL witness needs databases with Mode=ordered, and this service has none")
	}
	defer beginLongCommand(c)()
	var reply any
	before := c.server.witnessSetting().Value
	switch ctx := c.server.stopped; {
	case verb == "login":
		reply = admin.Renew(ctx)
	case verb == "try":
		reply, err = admin.Try(ctx, value)
	case strings.EqualFold(value, witnessadmin.Off):
		err = admin.TurnOff(ctx)
	default:
		err = admin.Set(ctx, value, verb == "accept")
	}
	if server := c.server.witnessSetting().Value; server != before { // The value has no credentials.
		actionsOf(c).settingChange(witnessadmin.Name, server)
	}
	switch {
	case err != nil:
		return finishLongCommand(c, "", wire.Error("ERR "+err.Error()))
	case reply == nil:
		c.writeAllSettings()
	default:
		text, _ := json.Marshal(reply) // cannot fail for strings and booleans
		c.out.Bytes(text)
	}
	return nil
}
