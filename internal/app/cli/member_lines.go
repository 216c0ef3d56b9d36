// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"errors"
	"regexp"
	"slices"
	"strings"

	"lateral/internal/base/textfmt"
	"lateral/internal/cluster/invitation"
)

// This file edits the text of a localMember's cache.ccf. The edits are made in memory, and
// writeConfig saves them.

const leftComment = invitation.LeftComment + "\n"

// invitationKeys are the keys that determine which cluster a host belongs to.
var invitationKeys = []string{"ClusterName", "ClusterSecretFile", "ClusterSecret", "AllowUnauthenticatedPeers", "InvitedBy", "DnsPeers"}

// clusterKeys are the ccf keys that have no meaning outside a cluster.
var clusterKeys = slices.Concat(invitationKeys, []string{"TcpServers", "Witness", "Light", "Ephemeral", "FoundingHosts"})

// writtenByJoin reports whether a key was written by invite or join. That is assumed for every key
// below the comment that those commands insert.
func (m *localMember) writtenByJoin(key string) bool {
	above, _, found := strings.Cut(m.text(), invitation.EnteredComment)
	at := m.endpoint.Lateral.Where[key]
	return found && at.File == m.path && at.Line > strings.Count(above, "\n")
}

func (m *localMember) settingLine(key, value string) string {
	return "jcs.auxiliary." + m.endpoint.Name + ".attributes." + key + "=" + value + "\n"
}

var lineEnd = regexp.MustCompile(`\r\n?|\n`)

// text returns the content of the cache.ccf as UTF-8, with all line endings converted to "\n", so
// that line numbers match the parser's.
func (m *localMember) text() string {
	return lineEnd.ReplaceAllString(string(textfmt.Decode(m.sources[0].Data)), "\n")
}

// textWithout returns the text without the lines that set the given endpoint keys, including their
// continuation lines.
func (m *localMember) textWithout(keys ...string) string {
	lines := slices.Collect(strings.Lines(m.text()))
	for _, key := range keys {
		at := m.endpoint.Lateral.Where[key]
		continued := at.File == m.path && at.Line > 0
		for i := at.Line - 1; continued && i < len(lines); i++ {
			continued = strings.HasSuffix(strings.TrimRight(lines[i], "\n"), `\`)
			lines[i] = ""
		}
	}
	return strings.Join(lines, "")
}

// setText sets the content of the cache.ccf to its first argument followed by the second, and
// parses the result. The appended lines must use fully qualified keys. The file keeps its style of
// line ending.
func (m *localMember) setText(text, lines string) error {
	if m.impliesMode {
		lines = "\nMode=ordered\n" + lines
	}
	end := cmp.Or(string(lineEnd.Find(textfmt.Decode(m.sources[0].Data))), "\n")
	text = strings.TrimRight(text, "\n") + "\n" + lines
	m.sources[0].Data = []byte(strings.ReplaceAll(text, "\n", end))
	return m.parse()
}

// makeStandalone replaces the cluster settings with Standalone=true, for lateral leave.
func (m *localMember) makeStandalone() error {
	keys := []string{"Standalone"}
	if m.endpoint.Lateral.UdpDiscoveryEnabled {
		keys = append(keys, "UdpDiscoveryEnabled")
	}
	return m.removeClusterSettings("\n"+leftComment+m.settingLine("Standalone", "true"), slices.Concat(clusterKeys, keys))
}

// removeClusterSettings removes the given keys, which must include invitationKeys, and appends the
// given lines. It fails if another file still sets the cluster's name or secret.
func (m *localMember) removeClusterSettings(lines string, keys []string) error {
	text := strings.ReplaceAll(m.textWithout(keys...), clusterComment, "")
	if err := m.setText(text, lines); err != nil {
		return err
	}
	m.clusterRemoved = true
	if m.clusterName() != "" {
		return errors.New("the cluster is also configured outside " + m.path)
	}
	return nil
}

// undoLeave removes the lines that makeStandalone has added. The secret file that lateral leave has kept
// counts as outdated, unless another service is known to use it.
func (m *localMember) undoLeave() error {
	if !strings.Contains(m.text(), leftComment) {
		return nil
	}
	m.clusterRemoved = len(m.secretSharers()) == 0
	return m.setText(strings.ReplaceAll(m.textWithout("Standalone"), leftComment, ""), "")
}

// replaceSettings deletes the current lines of the given settings and of the removed keys, and
// appends the settings with their new values.
func (m *localMember) replaceSettings(settings []invitation.Setting, removed []string) error {
	keys := slices.Clone(removed)
	lines := ""
	for _, s := range settings {
		keys = append(keys, s.Key)
		lines += m.settingLine(s.Key, s.Value)
	}
	return m.setText(m.textWithout(keys...), lines)
}
