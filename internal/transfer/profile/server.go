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

// A Pipeline sends requests to a server, and returns a reply for each. An error reply is no error of the Pipeline.
type Pipeline func(requests ...[]string) ([]respclient.Reply, error)

// serverSettings are those that decide what applications see.
var serverSettings = []string{"maxmemory-policy", "lfu-log-factor", "lfu-decay-time", notifications, "timeout", "lua-time-limit", "appendfsync"}

// otherSettings concern the server's machine, its replicas or its diagnosis. A value that suits Redis need not suit a cluster.
var otherSettings = []string{"maxclients", "databases", "client-output-buffer-limit", "tracking-table-max-keys", "acl-pubsub-default", "acllog-max-len",
	"min-replicas-to-write", "min-replicas-max-lag", "slowlog-log-slower-than", "slowlog-max-len", "latency-monitor-threshold"}

const notifications = "notify-keyspace-events"

// ReadServer returns the Profile of a Redis or Valkey. Providers often refuse CONFIG or ACL, which is no error.
func ReadServer(send Pipeline) (Profile, error) {
	requests := [][]string{{"INFO"}, {"ACL", "LIST"}}
	for _, name := range slices.Concat(serverSettings, otherSettings) { // Redis 6 takes one name at a time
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
	if info.Field("aof_enabled") != "1" { // the setting has had no effect
		delete(p.Settings, "appendfsync")
	}
	if strings.HasPrefix(info.Field("redis_version"), "6.") { // it has another default, which the rules of its users spell out
		delete(p.Others, "acl-pubsub-default")
	}
	if strings.HasPrefix(info.Field("redis_version"), "6.0.") { // it has no rules for channels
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
		value, _ := row.Parse(pair[1], defaults.Get(row)) // a value that Lateral does not take is named as it is
		if value.Text != defaults.Get(row).Text {
			p.Others[row.Name] = cmp.Or(value.Text, pair[1])
		}
	}
}

// currentSettingName replaces the only name that Redis 6 knows.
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
			return fmt.Errorf("%w: a line is no user", respclient.ErrProtocol) // the line may have a password's hash
		}
		p.Users[words[1]] = words[2:]
	}
	return nil
}
