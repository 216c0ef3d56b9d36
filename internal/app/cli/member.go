// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"lateral/cache"
	"lateral/ccf"
	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/cluster/invitation"
	"lateral/internal/ops/inspect"
	"lateral/internal/storage/vfs"
	"lateral/secret"
	"lateral/web"
)

// memberFlags are those that invite and join have in common.
type memberFlags struct {
	Config   string `placeholder:"FILE" help:"The cache.ccf to write or extend, or its directory; default the one that lateral run takes."`
	MeshPort int    `placeholder:"PORT" help:"The TCP port of this host for its peers; default 7462."`
	inspect.Locator
}

// A localMember is the files by which this host belongs to a cluster, and the node that uses them.
type localMember struct {
	inspect.Locator
	path           string       // the cache.ccf, which may not exist yet
	sources        []ccf.Source // its text first
	endpoint       ccf.Auxiliary
	customized     bool // it has settings that the file of lateral join would lack
	impliesMode    bool // it has short keys only, which apply beside full ones only with a Mode
	packaged       bool // it is that of lateral.service
	explicitConfig bool // --config has chosen it
	meshPort       int  // 0: that of the file
	clusterRemoved bool // its cluster has been taken out, so the file of secrets is outdated

	node   *web.Client // nil if none runs
	status cache.Status

	change pendingChange
}

const memberConfig = `# "lateral config reference" lists all keys. Give all hosts the same regions and limits.
` + invitation.Regions

// clusterComment stands directly above ClusterName. By it, doctor knows that the first host needs no multicast.
const clusterComment = invitation.EnteredComment + "\n"

const grantText = "The next start of the server may begin a new cluster. It then removes or empties this file.\n"

const secretFile = "cluster.secret"

func (f *memberFlags) openMember(ctx context.Context) (*localMember, error) {
	if f.MeshPort < 0 || f.MeshPort > 65535 {
		return nil, &console.Problem{Saw: fmt.Sprint("--mesh-port ", f.MeshPort), Do: "choose a port from 1 to 65535"}
	}
	files, err := f.files()
	if err != nil {
		return nil, err
	}
	m, err := f.readMember(files)
	if err != nil {
		return nil, err
	}
	m.findNode(ctx)
	if packageInstalled() && !m.packaged && !m.explicitConfig && m.node == nil {
		return nil, &console.Problem{Saw: "the server of this host is lateral.service, and only root can change its files",
			Do: "run the command with sudo; for a server of your own, add --config " + shellWord(m.path)}
	}
	return m, nil
}

func (f *memberFlags) readMember(files []string) (*localMember, error) {
	m := &localMember{Locator: f.Locator, explicitConfig: f.Config != "", meshPort: f.MeshPort}
	m.path = files[0]
	m.packaged = isPackaged(m.path)
	for _, name := range files {
		text, err := os.ReadFile(name)
		if errors.Is(err, fs.ErrNotExist) {
			text, err = []byte(memberConfig), nil
		}
		if err != nil {
			return nil, &console.Problem{Saw: err.Error(), Do: "run the command with sudo, or name another file with --config", Err: err}
		}
		m.sources = append(m.sources, ccf.Source{Name: name, Data: text})
	}
	m.customized = len(files) > 1 || hasOwnSettings(m.text())
	if err := m.parse(); err != nil {
		return nil, err
	}
	return m, m.undoLeave()
}

// files returns those that the node reads, or the one that it will read.
func (f *memberFlags) files() ([]string, error) {
	dir := f.Config
	switch {
	case isFileName(dir):
		return []string{dir}, nil
	case dir != "":
	case packageInstalled() && os.Geteuid() == 0:
		dir = ccffiles.SystemDir()
	default:
		files, err := ccffiles.Default()
		if len(files) > 0 || err != nil {
			return files, err
		}
		dir = cmp.Or(ccffiles.UserDir(), ccffiles.SystemDir())
	}
	if files := ccffiles.In(dir); len(files) > 0 {
		return files, nil
	}
	return []string{filepath.Join(dir, "cache.ccf")}, nil
}

// isFileName goes by the suffix for a path that does not exist yet.
func isFileName(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return strings.HasSuffix(path, ".ccf")
	}
	return !info.IsDir()
}

// hasOwnSettings reports whether a file sets more than invite and join do, apart from ports and peers.
func hasOwnSettings(text string) bool {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		ofHost := strings.HasPrefix(line, invitation.Endpoint) && !strings.HasPrefix(line, invitation.Endpoint+"UdpDiscovery")
		if !strings.HasPrefix(line, "#") && !ofHost && !strings.Contains(memberConfig, line) {
			return true
		}
	}
	return false
}

// parse finds the only endpoint of the files.
func (m *localMember) parse() error {
	c, err := ccf.Parse(m.sources...)
	if err != nil {
		return err
	}
	endpoints := ccffiles.Endpoints(c)
	switch {
	case len(endpoints) != 1:
		return &console.Problem{Saw: fmt.Sprintf("%s has %s for peers, and an invitation is for one", m.path, console.Count(len(endpoints), "endpoint")),
			Do: "copy the files to each host, and secure them with lateral keygen (docs/jcs/security.md); or name a new file with --config"}
	case endpoints[0].Lateral.CertFile != "":
		return &console.Problem{Saw: m.path + " authenticates hosts by certificates of your own", Why: "an invitation carries only a secret",
			Do: "give the other host the file, and a certificate of the same authority"}
	}
	m.endpoint = endpoints[0]
	m.impliesMode = c.Default.Mode != "" && c.Position("", "Mode").Line == 0
	return nil
}

func (m *localMember) hasSetting(key string) bool { return m.endpoint.Lateral.Where[key] != ccf.Pos{} }

func (m *localMember) port() int {
	if m.hasSetting("TcpListenerPort") || m.meshPort == 0 {
		return m.endpoint.Lateral.TcpListenerPort
	}
	return m.meshPort
}

func (f *memberFlags) noteIgnoredPort(m *localMember) {
	if l := m.endpoint.Lateral; f.MeshPort != 0 && f.MeshPort != l.TcpListenerPort {
		m.change.addMessage("--mesh-port has no effect: this host keeps port %d until you set TcpListenerPort in %s.", l.TcpListenerPort, m.path)
	}
}

// clusterName is "" as long as the files have neither a name nor a secret.
func (m *localMember) clusterName() string {
	l := m.endpoint.Lateral
	if l.Secured() {
		return cmp.Or(l.ClusterName, "default")
	}
	return l.ClusterName
}

func (m *localMember) secretPath() string {
	return cmp.Or(m.endpoint.Lateral.ClusterSecretFile, filepath.Join(filepath.Dir(m.path), secretFile))
}

// secrets returns those in force, the one for invitations first. After a rotation they are not those of the files.
func (m *localMember) secrets() ([]secret.Secret, error) {
	configured, err := m.configuredSecrets()
	switch {
	case len(configured) == 0:
		return nil, err
	case m.node == nil:
		options := service.Options{RuntimeDir: m.Dir(), OwnRuntimeDir: m.Chosen()}
		return options.RotatedSecrets(m.endpoint.Name, configured), nil
	case rotationOf(&m.status) == nil:
		return configured, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), inspect.Timeout)
	defer cancel()
	inForce, err := m.node.Secret(ctx)
	if err != nil {
		return nil, err
	}
	return secret.Parse([]byte(strings.Join(inForce.Valid, "\n")))
}

// configuredSecrets returns none if their file does not exist.
func (m *localMember) configuredSecrets() ([]secret.Secret, error) {
	if m.clusterRemoved {
		return nil, nil
	}
	if text := m.endpoint.Lateral.ClusterSecret; text != "" {
		return secret.Parse([]byte(text))
	}
	list, err := secret.Owner.Read(m.secretPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return list, err
}

// addClusterSettings adds what the files lack for the cluster of an invitation. No line of them is changed.
// If the cluster is new to the files, the next start gets the right to found it.
func (m *localMember) addClusterSettings(v invitation.Invitation, peers []invitation.Setting) (changed bool, err error) {
	entered := strings.Contains(m.text(), invitation.EnteredComment)
	l := m.endpoint.Lateral
	neverSecured := !l.Secured() && !m.clusterRemoved
	if neverSecured && hasSecret(&m.status) && len(peersOf(&m.status)) > 0 {
		return false, &console.Problem{Saw: "the server has its cluster from its flags or variables, and not from " + m.path,
			Why: "they would override the file", Do: "change LATERAL_JOIN or --join, and restart it"}
	}
	if hosts := peersOf(&m.status); neverSecured && len(hosts) > 0 {
		return false, &console.Problem{Saw: "the server is linked with " + strings.Join(hosts, ", ") + ", without a secret",
			Why: "a new name and secret would cut it off from them", Do: `follow "Adding a secret to a running cluster" in docs/jcs/security.md`}
	}
	if m.meshPort != 0 && m.meshPort != l.TcpListenerPort {
		peers = append(peers, invitation.Setting{Key: "TcpListenerPort", Value: strconv.Itoa(m.meshPort)})
	}
	if !l.Secured() {
		peers = append([]invitation.Setting{{Key: "ClusterName", Value: v.Cluster}, {Key: "ClusterSecretFile", Value: secretFile}}, peers...)
	}
	lines := ""
	for _, s := range peers {
		if !m.hasSetting(s.Key) {
			lines += m.settingLine(s.Key, s.Value)
		}
	}
	secrets, err := m.secrets()
	if err != nil {
		return false, err
	}
	if lines != "" {
		if err := m.setText(m.text(), "\n"+clusterComment+lines); err != nil {
			return false, err
		}
	}
	if l := m.endpoint.Lateral; l.Standalone {
		return false, &console.Problem{Saw: l.Where["Standalone"].String() + ": Standalone=true", Why: "the server would take no peer", Do: "remove that line"}
	}
	// cache.ccf comes last, so that it relies on no file that is not there.
	isNew := len(secrets) == 0 || (lines != "" && !entered)
	if isNew {
		err = m.writeForServer(invitation.GrantFile(m.path), grantText)
	}
	if err == nil && len(secrets) == 0 {
		err = m.writeForServer(m.secretPath(), secret.Text([]secret.Secret{v.Secret}, time.Now()))
	}
	if err == nil && lines != "" {
		err = m.writeConfig()
	}
	if err != nil {
		return false, &console.Problem{Saw: err.Error(), Do: "run the command with sudo, or name a directory that you can write to with --config", Err: err}
	}
	return lines != "" || len(secrets) == 0, nil
}

// writeForServer makes a private file of the user that runs the server.
func (m *localMember) writeForServer(path, text string) error {
	// #nosec G301 -- the service may run as another user
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := m.change.saveOriginal(path); err != nil {
		return err
	}
	m.change.restart = true
	err := vfs.ReplaceFile(vfs.OS{}, path, []byte(text))
	if err != nil || !m.packaged {
		return err
	}
	account, err := user.Lookup("lateral")
	if err != nil {
		return fmt.Errorf("the user of lateral.service: %w", err)
	}
	uid, _ := strconv.Atoi(account.Uid)
	gid, _ := strconv.Atoi(account.Gid)
	return os.Chown(path, uid, gid)
}

func (m *localMember) writeConfig() error {
	if err := m.change.saveOriginal(m.path); err != nil {
		return err
	}
	m.change.restart = true
	return writeConfig(m.path, m.sources[0].Data)
}

// writeConfig keeps the owner, mode and links of a file that exists. A new one is readable whatever the umask is,
// as the service may run as another user.
func writeConfig(path string, text []byte) error {
	_, missing := os.Stat(path)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if missing != nil {
		err = f.Chmod(0o644)
	}
	if err == nil {
		_, err = f.Write(text)
	}
	if err == nil {
		err = f.Truncate(int64(len(text)))
	}
	return errors.Join(err, f.Sync(), f.Close(), vfs.OS{}.SyncDir(filepath.Dir(path)))
}
