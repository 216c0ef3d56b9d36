// SPDX-License-Identifier: Apache-2.0

package profile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/redis/setting"

	"lateral/internal/transfer/respclient"
)

// A Pipeline sends requests to a server and returns one reply for each. Error replies are returned
// as replies, not as the error.
type Pipeline func(requests ...[]string) ([]respclient.Reply, error)

// serverSettings lists the settings that are copied, because they affect what applications see.
// appendfsync is not among them, because Redis's default would weaken Lateral's.
var serverSettings = []string{"maxmemory-policy", "lfu-log-factor", "lfu-decay-time", notifications, "timeout", "lua-time-limit"}

// otherSettings lists the settings that are only reported. They concern the server's machine,
// replicas or diagnostics, and a value that suits Redis may not suit a cluster.
var otherSettings = []string{"maxclients", "databases", "client-output-buffer-limit", "tracking-table-max-keys", "acl-pubsub-default", "acllog-max-len",
	"min-replicas-to-write", "min-replicas-max-lag", "slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold"}

const notifications = "notify-keyspace-events"

// ReadServer returns the Profile of a Redis or Valkey server. Hosting providers often block CONFIG
// or ACL, which is recorded in Profile.Unread and is not an error.
func ReadServer(send Pipeline) (Profile, error) {
	requests := [][]string{{"INFO"}, {"ACL", "LIST"}}
	for _, name := range slices.Concat(serverSettings, otherSettings) { // CONFIG GET in Redis 6 takes only one name
		requests = append(requests, []string{"CONFIG", "GET", name})
	}
	replies, err := send(requests...)
	if err != nil {
		return Profile{}, err
	}
	p, info := New(), replies[0]
	if err := p.addSettings(replies[2 : 2+len(serverSettings)]); err != nil {
		p.Unread = append(p.Unread, "its settings, since it answers CONFIG GET with: "+err.Error())
	}
	p.addOthers(replies[2+len(serverSettings):])
	p.addLimit(info)
	if err := p.addUsers(replies[1]); err != nil {
		p.Unread = append(p.Unread, "its users, since it answers ACL LIST with: "+err.Error())
	}
	// Do not report acl-pubsub-default for Redis 6. Its default differs from Lateral's, but the
	// users' rules already reflect it.
	if strings.HasPrefix(info.Field("redis_version"), "6.") {
		delete(p.Others, "acl-pubsub-default")
	}
	// Redis 6.0 has no channel permissions, so all channels are allowed
	if strings.HasPrefix(info.Field("redis_version"), "6.0.") {
		for name, rules := range p.Users {
			p.Users[name] = append(rules, "allchannels")
		}
	}
	return p, nil
}

func (p Profile) addSettings(replies []respclient.Reply) error {
	for i, reply := range replies {
		if err := reply.Err(); err != nil {
			return err
		}
		if pair := reply.Texts(); len(pair) == 2 {
			p.Settings[currentSettingName(serverSettings[i])] = pair[1]
		}
	}
	return nil
}

func (p *Profile) addOthers(replies []respclient.Reply) {
	p.Others = map[string]string{}
	defaults := setting.NewValues()
	for i, reply := range replies {
		row, pair := setting.Lookup(otherSettings[i]), reply.Texts()
		if len(pair) != 2 {
			continue
		}
		value, _ := row.Parse(pair[1], defaults.Get(row)) // a value that Lateral cannot parse is reported unchanged
		if value.Text != defaults.Get(row).Text {
			p.Others[row.Name] = cmp.Or(value.Text, pair[1])
		}
	}
}

// currentSettingName maps lua-time-limit, the only name that Redis 6 accepts, to the setting's
// newer name.
func currentSettingName(name string) string {
	if name == "lua-time-limit" {
		return "busy-reply-threshold"
	}
	return name
}

// addUsers reads the reply to ACL LIST.
func (p Profile) addUsers(list respclient.Reply) error {
	if err := list.Err(); err != nil {
		return err
	}
	for _, line := range list.Texts() {
		words := slices.DeleteFunc(strings.Split(line, " "), func(word string) bool { return word == "" })
		if len(words) < 2 || words[0] != "user" {
			// do not quote the line, which may contain a password hash
			return fmt.Errorf("%w: a line is not a user definition", respclient.ErrProtocol)
		}
		p.Users[words[1]] = words[2:]
	}
	return nil
}
