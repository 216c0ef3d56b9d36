// SPDX-License-Identifier: Apache-2.0

package redisconf

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"lateral/ccf"
	"lateral/internal/console"
	"lateral/internal/resp/command"
)

// A Password is the SHA-256 of one, which is all that a file may have of it.
type Password = [sha256.Size]byte

// TLS are the settings of tls-port. All are zero if that is.
type TLS struct {
	Port              int
	CertFile, KeyFile string
	CAFile, CADir     string
	ClientAuth        tls.ClientAuthType
	MinVersion        uint16
	NoResumption      bool
}

var errUsers = &console.Problem{Saw: "these rules cannot be applied", Why: "there are two users: default may do everything, and reader may read",
	Do: "remove them, and set requirepass or --resp-password-file; --resp-read-password-file has the password of reader"}

// rules are what the arguments of user add up to. A user begins without any permission.
type rules struct {
	on, keys, channels, commands, noPassword bool
	passwords                                []Password
	other                                    bool // there is a rule besides these
}

func (u *rules) add(rule string) {
	switch strings.ToLower(rule) {
	case "on":
		u.on = true
	case "off":
		u.on = false
	case "~*", "allkeys":
		u.keys = true
	case "&*", "allchannels":
		u.channels = true
	case "+@all", "allcommands":
		u.commands = true
	case "resetkeys":
		u.keys = false
	case "resetchannels":
		u.channels = false
	case "-@all", "nocommands":
		u.commands = false
	case "nopass":
		u.noPassword, u.passwords = true, nil
	case "resetpass":
		u.noPassword, u.passwords = false, nil
	case "reset":
		*u = rules{}
	case "sanitize-payload", "skip-sanitize-payload", "alldbs": // RESTORE always checks its payload
	default:
		sum, isPassword := passwordOf(rule)
		if !isPassword {
			u.other = true
			return
		}
		u.noPassword = false
		if !slices.Contains(u.passwords, sum) {
			u.passwords = append(u.passwords, sum)
		}
	}
}

func passwordOf(rule string) (sum Password, ok bool) {
	if word, found := strings.CutPrefix(rule, ">"); found {
		return sha256.Sum256([]byte(word)), true
	}
	digits, found := strings.CutPrefix(rule, "#")
	raw, err := hex.DecodeString(digits)
	if !found || err != nil || len(raw) != len(sum) {
		return sum, false
	}
	return Password(raw), true
}

// unrestricted reports whether the user may do everything, with one password or with none.
func (u *rules) unrestricted() bool {
	permitted := u.keys && u.channels && u.commands
	canLogIn := u.on && (u.noPassword || len(u.passwords) == 1)
	return permitted && canLogIn && !u.other
}

// user takes the user default if it is unrestricted, and any other that cannot log in.
func (r *reader) user(l Line) error {
	var u rules
	for _, rule := range l.Args[1:] {
		u.add(rule)
	}
	switch isDefault := l.Args[0] == "default"; {
	case !isDefault && !u.on:
		return nil
	case !isDefault, !u.unrestricted():
		return errUsers
	case r.hasDefaultUser:
		return advise("the user default is declared twice", "remove one of the lines")
	}
	r.hasDefaultUser = true
	if !u.noPassword {
		r.userSum = &u.passwords[0]
	}
	return nil
}

// finishUsers reads aclfile and chooses the password. Redis lets a user without a password override requirepass; here
// the stricter line counts.
func (r *reader) finishUsers() {
	if path := r.pathOf("aclfile"); path != "" {
		if err := r.file(path, r.applyUser); err != nil {
			r.fail(r.last["aclfile"], err)
		}
	}
	r.Password = r.userSum
	if r.word("requirepass") == "" {
		return
	}
	sum := sha256.Sum256([]byte(r.word("requirepass")))
	differs := r.userSum != nil && *r.userSum != sum
	if differs && !r.HasFlag("requirepass") {
		r.fail(r.last["requirepass"], advise("the user default has another password at "+r.Where("user").String(), "remove one of the two"))
	}
	r.Password = &sum
}

func (r *reader) applyUser(l Line) {
	if l.Name != "user" {
		r.fail(Line{Pos: l.Pos}, advise("a line of an aclfile must begin with user", "correct or remove the line"))
		return
	}
	r.apply(l)
}

// renameCommand takes only commands that are not served. Any other could still be run by a script or a client on a peer.
func renameCommand(l Line) error {
	for _, refusal := range command.Refusals {
		if len(l.Args) == 2 && slices.Contains(strings.Fields(refusal.Names), strings.ToLower(l.Args[0])) {
			return nil
		}
	}
	return &console.Problem{Saw: "commands cannot be renamed or disabled", Why: "without this line clients could run the command",
		Do: "remove it, and set requirepass; give clients that only read the password of --resp-read-password-file"}
}

var clientAuth = map[string]tls.ClientAuthType{
	"": tls.RequireAndVerifyClientCert, "yes": tls.RequireAndVerifyClientCert, "optional": tls.VerifyClientCertIfGiven, "no": tls.NoClientCert,
}

// finishTLS reads the lines about TLS. Without tls-port Redis applies none of them to clients either.
func (r *reader) finishTLS() {
	if r.TLS.Port == 0 {
		for _, name := range slices.Sorted(maps.Keys(r.last)) {
			if strings.HasPrefix(name, "tls-") && !slices.Contains([]string{"tls-port", "tls-replication", "tls-cluster"}, name) {
				r.Findings = append(r.Findings, r.Finding(ccf.Warning, name, "clients get no TLS from it without tls-port", "", "set tls-port"))
				return
			}
		}
		return
	}
	t := &r.TLS
	t.CertFile, t.KeyFile = r.pathOf("tls-cert-file"), r.pathOf("tls-key-file")
	t.CAFile, t.CADir = r.pathOf("tls-ca-cert-file"), r.pathOf("tls-ca-cert-dir")
	t.ClientAuth = clientAuth[strings.ToLower(r.word("tls-auth-clients"))]
	t.NoResumption = r.is("tls-session-caching", "no") || r.Has("tls-session-cache-timeout")
	if t.ClientAuth != tls.NoClientCert && t.CAFile+t.CADir == "" {
		r.fail(r.last["tls-port"], advise("clients must show a certificate, as in Redis, and no authority is named",
			"set tls-ca-cert-file or tls-auth-clients no, beside tls-cert-file and tls-key-file"))
	}
	r.chooseVersion()
	for _, name := range []string{"tls-ciphers", "tls-ciphersuites"} {
		if r.word(name) != "" {
			r.fail(r.last[name], advise("ciphers cannot be chosen; all have forward secrecy", `remove it; tls-protocols "TLSv1.3" leaves the newest`))
		}
	}
	if r.word("tls-key-file-pass") != "" {
		r.fail(r.last["tls-key-file-pass"], advise("encrypted keys are not read", "decrypt it with openssl pkey, into a file of mode 600"))
	}
	if r.Has("tls-auth-clients-user") && !r.is("tls-auth-clients-user", "off") {
		r.fail(r.last["tls-auth-clients-user"], errUsers)
	}
}

// chooseVersion applies tls-protocols. Versions before 1.2 are never offered.
func (r *reader) chooseVersion() {
	versions := strings.Fields(strings.ToLower(r.word("tls-protocols")))
	for _, version := range versions {
		if !slices.Contains([]string{"tlsv1", "tlsv1.1", "tlsv1.2", "tlsv1.3"}, version) {
			r.fail(r.last["tls-protocols"], advise("unknown version of TLS", `write "TLSv1.2 TLSv1.3" or "TLSv1.3"`))
			return
		}
	}
	if slices.Contains(versions, "tlsv1.3") && !slices.Contains(versions, "tlsv1.2") {
		r.TLS.MinVersion = tls.VersionTLS13
	}
}

// EncryptsPeers returns the directive that asks for TLS between servers, or "".
func (s *Settings) EncryptsPeers() string {
	for _, name := range []string{"tls-replication", "tls-cluster"} {
		if s.Has(name) && strings.EqualFold(s.last[name].Args[0], "yes") {
			return name
		}
	}
	return ""
}
