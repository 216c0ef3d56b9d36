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

	"lateral/internal/app/ccffiles"
	"lateral/internal/app/console"
	"lateral/internal/app/service"
	"lateral/internal/app/web"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/cluster/invitation"
	"lateral/internal/cluster/secret"
	"lateral/internal/ops/inspect"
	"lateral/internal/storage/vfs"
)

// memberFlags holds the flags shared by lateral invite and lateral join.
type memberFlags struct {
	Config   string `placeholder:"FILE" help:"The cache.ccf to write or extend, or its directory. Default: the file that lateral run reads if neither --config nor LATERAL_CONFIG is set."`
	MeshPort int    `placeholder:"PORT" help:"The TCP port on which this host accepts peers. Default: the invitation's port, or 7462 in a new cluster."`
	inspect.Locator
}

// A localMember describes this host as a member of a cluster: its configuration files and, if one
// is running, the node that uses them. invite, join, leave and start work on a localMember.
type localMember struct {
	inspect.Locator
	path     string       // the cache.ccf, which may not exist yet
	sources  []ccf.Source // file contents; sources[0] belongs to path
	endpoint ccf.Auxiliary
	// customized is set if the files have settings beyond those that lateral join writes.
	customized bool
	// impliesMode is set if the file uses only the short syntax, without the jcs. prefixes, and has
	// no Mode line. Once fully qualified keys are added, the short keys apply only if Mode is
	// written out, so setText adds that line.
	impliesMode    bool
	packaged       bool // path belongs to the packaged lateral.service
	explicitConfig bool // path was chosen with --config
	meshPort       int  // from --mesh-port; 0 keeps the file's port
	// clusterRemoved is set once the cluster settings have been removed from sources. The secret
	// file is then outdated.
	clusterRemoved bool
	// rejoins is set if the invitation is for the cluster in the files, and only has another secret.
	rejoins bool

	node   *web.Client // nil if no node is running
	status cache.Status

	change pendingChange
}

const memberConfig = `# "lateral config reference" lists all keys. Give all hosts the same regions and limits.
` + invitation.Regions

// clusterComment is written directly above ClusterName. lateral doctor looks for it to recognize
// the first host of a cluster, which needs no multicast.
const clusterComment = invitation.EnteredComment + "\n"

const sharesDatabases = "jcs.region." + ccf.DatabasePrefix + "0.cacheattributes.Mode=ordered\n"

const grantText = "The next start of the server may begin a new cluster. It then removes or empties this file.\n"

const secretFile = ccf.SecretFileName

// openMember reads this host's configuration files, and finds the running node that uses them.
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

// readMember reads and parses the files. A missing file is treated as if it contained memberConfig.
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
			return nil, &console.Problem{Saw: err.Error(), Do: "run the command with sudo, or choose another file with --config", Err: err}
		}
		m.sources = append(m.sources, ccf.Source{Name: name, Data: text})
	}
	m.customized = len(files) > 1 || hasOwnSettings(m.text())
	if err := m.parse(); err != nil {
		return nil, err
	}
	return m, m.undoLeave()
}

// files returns the configuration files that the node reads. If there are none yet, it returns the
// path of the cache.ccf to create.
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

// isFileName reports whether path is a file and not a directory. A path that does not exist yet
// counts as a file if it ends in .ccf.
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

// parse parses m.sources and sets m.endpoint. It fails unless there is exactly one endpoint, and
// that endpoint uses no certificates.
func (m *localMember) parse() error {
	c, err := ccf.Parse(m.sources...)
	if err != nil {
		return err
	}
	endpoints := ccffiles.Endpoints(c)
	switch {
	// The files leave the databases standalone. A Mode for database 0 gives all databases the built-in endpoint.
	case len(endpoints) == 0 && c.DatabaseRegion().Mode == "" && c.Position(ccf.DatabasePrefix+"0", "Mode") == ccf.Pos{} && !strings.Contains(m.text(), sharesDatabases):
		return m.setText(m.text(), sharesDatabases)
	case len(endpoints) != 1:
		return &console.Problem{Saw: fmt.Sprintf("%s has %s for peers, but an invitation covers only one", m.path, console.Count(len(endpoints), "endpoint")),
			Do: "copy the files to each host, and secure them with lateral keygen (docs/jcs/security.md); or choose a new file with --config"}
	case endpoints[0].Lateral.CertFile != "":
		return &console.Problem{Saw: m.path + " authenticates hosts by certificates of your own", Why: "an invitation carries only a secret",
			Do: "copy the file to the other host, and give it a certificate from the same authority"}
	}
	m.endpoint = endpoints[0]
	m.impliesMode = c.Default.Mode != "" && c.Position("", "Mode").Line == 0
	return nil
}

// hasSetting reports whether the files set the given attribute of the endpoint explicitly.
func (m *localMember) hasSetting(key string) bool { return m.endpoint.Lateral.Where[key] != ccf.Pos{} }

// port returns the TCP port for peers. A port set in the files takes precedence over --mesh-port.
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

// clusterName returns the name of the cluster in the files, or "" if they have neither a name nor a
// secret.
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

// secrets returns the cluster secrets in effect, starting with the secret to put in invitations.
// After a rotation these differ from the secrets in the configuration.
func (m *localMember) secrets() ([]secret.Secret, error) {
	configured, err := m.configuredSecrets()
	switch {
	case len(configured) == 0:
		return nil, err
	case m.node == nil, !rotates(&m.status) && len(peersOf(&m.status)) == 0:
		options := service.Options{RuntimeDir: m.Dir(), OwnRuntimeDir: m.IsExplicit()}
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

// configuredSecrets returns the secrets in the configuration, ignoring rotations. A missing secret
// file is not an error.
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

// addClusterSettings appends the settings for the invitation's cluster that the files do not have
// yet, and writes the secret if there is none. Existing lines are not changed. If the cluster is
// new to the files, it also writes the grant file, a marker that allows the next start to found the
// cluster.
func (m *localMember) addClusterSettings(v invitation.Invitation, peers []invitation.Setting) (changed bool, err error) {
	entered := strings.Contains(m.text(), invitation.EnteredComment)
	l := m.endpoint.Lateral
	// Refuse if the files have no secret but the running server is linked with peers. Either the
	// server gets its cluster from flags, which would override the new settings, or it runs without
	// a secret, and the new one would disconnect it.
	neverSecured := !l.Secured() && !m.clusterRemoved
	if neverSecured && hasSecret(&m.status) && len(peersOf(&m.status)) > 0 {
		if m.serverFindsSecret() {
			return false, &console.Problem{Saw: "the server is already linked with " + strings.Join(peersOf(&m.status), ", "),
				Why: "new cluster settings could disconnect it from those hosts", Do: "to move it to another cluster, run lateral leave first"}
		}
		return false, &console.Problem{Saw: "the server gets its cluster settings from flags or environment variables, and not from " + m.path,
			Why: "those settings would override the file", Do: "change LATERAL_JOIN or --join, and restart it"}
	}
	if hosts := peersOf(&m.status); neverSecured && len(hosts) > 0 {
		return false, &console.Problem{Saw: "the server is linked with " + strings.Join(hosts, ", ") + ", without a secret",
			Why: "a new name and secret would disconnect it from those hosts", Do: `follow "Adding a secret to a running cluster" in docs/jcs/security.md`}
	}
	if m.meshPort != 0 && m.meshPort != l.TcpListenerPort {
		peers = append(peers, invitation.Setting{Key: "TcpListenerPort", Value: strconv.Itoa(m.meshPort)})
	}
	if !l.Secured() {
		peers = append([]invitation.Setting{{Key: "ClusterName", Value: v.Cluster}, {Key: "ClusterSecretFile", Value: secretFile}}, peers...)
	}
	// Append only the keys that the files do not set yet.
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
	// The other services of a host that rejoins were locked out with it, and need the new secret too.
	if len(secrets) == 0 && (!m.rejoins || m.secretLinksOtherServices(v.Secret)) {
		if err := m.checkSecretUnshared(); err != nil {
			return false, err
		}
	}
	if lines != "" {
		if err := m.setText(m.text(), "\n"+clusterComment+lines); err != nil {
			return false, err
		}
	}
	if l := m.endpoint.Lateral; l.Standalone {
		return false, &console.Problem{Saw: l.Where["Standalone"].String() + ": Standalone=true", Why: "the server would not accept peers", Do: "remove that line"}
	}
	// Write cache.ccf last, so that it never refers to a file that does not exist yet.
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
		return false, &console.Problem{Saw: err.Error(), Do: "run the command with sudo, or choose a directory that you can write to with --config", Err: err}
	}
	return lines != "" || len(secrets) == 0, nil
}

// writeForServer writes a private file. For the packaged service, the file is handed to the user
// lateral.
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

// writeConfig overwrites a file in place, which preserves its owner, mode and links. A new file is
// made world-readable regardless of the umask, because the service may run as another user.
func writeConfig(path string, text []byte) error {
	_, missing := os.Stat(path)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	if missing != nil {
		err = f.Chmod(0o644) // #nosec G302 -- the service may run as another user
	}
	if err == nil {
		_, err = f.Write(text)
	}
	if err == nil {
		err = f.Truncate(int64(len(text)))
	}
	return errors.Join(err, f.Sync(), f.Close(), vfs.OS{}.SyncDir(filepath.Dir(path)))
}
